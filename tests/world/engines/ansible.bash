# shellcheck shell=bash
# A drain reason that looks like a template reaches a play as the same text.
start_network 0
export LC_ALL=C.UTF-8
reason='{{ 6 * 7 }} {% if true %}x{% endif %}'
on 3 peermon drain --reason "$reason"
ln -s /mnt/peermon peermon-inventory
is_listed() { [[ $(./peermon-inventory --host node3) == *endif* ]]; }
eventually is_listed
message() { ansible -i "$1" drained -m debug -a 'msg="<{{ peermon_drain_reason }}>"' | grep -o '<.*>'; }
same "$(message ./peermon-inventory)" "<$reason>"
# Ansible does expand the same text in an ordinary inventory.
printf '[drained]\nnode3 peermon_drain_reason="%s"\n' "$reason" >plain
same "$(message plain)" '<42 x>'
