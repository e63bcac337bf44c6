# shellcheck shell=bash disable=SC2016,SC2154
# `smarterSSH --recent` lists the hosts where logind still has a session of the user.
remove_system_network
copy_release
new_user ada
new_user bob
new_user carol

# has_sessions USER 'HOST...': all hosts must answer. The user asks on gpu1, which therefore has a session too.
has_sessions() {
    output=$(as "$1" gpu1 'peermon ssh --recent' 2>&1) || return
    echo "$output"
    not_printed warning
    [ "$(awk '$3 == "for" { print $1 }' <<<"$output" | sort | xargs)" = "$2" ]
}

# wait_for_closing_session USER: also gives gpu2's daemon the time to notice it.
wait_for_closing_session() {
    eventually on gpu2 "grep -lx USER=$1 /run/systemd/sessions/*[0-9] | xargs grep -x STATE=closing"
    sleep 15
}

step "a private daemon omits the login that started it"
as "$carol" gpu1 "install -D -t bin /opt/peermon/bin/peermon; echo 'PATH=~/bin:\$PATH' >.bashrc"
as "$carol" gpu1 'peermon net up gpu1 gpu2'
wait_for_closing_session "$carol"
on gpu2 "grep session- /proc/\$(pgrep -ou $carol peermon)/cgroup"
eventually has_sessions "$carol" gpu1

step "it reports another one"
as "$carol" gpu2 'tmux new-session -d sleep 3600'
eventually has_sessions "$carol" 'gpu1 gpu2'
as "$carol" gpu1 'peermon net down --purge'

step "tmux, with system daemons"
use_system_network
as "$ada" gpu2 'tmux new-session -d sleep 3600'
wait_for_closing_session "$ada"
eventually has_sessions "$ada" 'gpu1 gpu2'

step "a closing session is no user, and another user does not see it"
expect 0 on gpu2 'peermon query --self --output csv --fields user_names'
printed root
not_printed "$ada"
eventually has_sessions "$bob" gpu1

step "nohup"
as "$bob" gpu2 'nohup sleep 3600 >/dev/null 2>&1 </dev/null &'
wait_for_closing_session "$bob"
eventually has_sessions "$bob" 'gpu1 gpu2'

step "a clean logout leaves nothing, even with lingering"
as "$ada" gpu2 'loginctl enable-linger; tmux kill-server'
eventually has_sessions "$ada" gpu1
eventually has_sessions "$bob" 'gpu1 gpu2'

step "gpu2 runs the last release"
copy_to gpu2 "$state/previous/bin" /opt/previous/bin
at_exit on gpu2 'rm -r /run/systemd/system/peermon.service.d; systemctl daemon-reload; systemctl restart peermon'
printf '%s\n' '[Service]' ExecStart= 'ExecStart=/opt/previous/bin/peermon daemon' |
    on gpu2 'install -D -m 644 /dev/stdin /run/systemd/system/peermon.service.d/previous.conf
        systemctl daemon-reload
        systemctl restart peermon'
# Version 4.0.0 answers, but reports no session.
case $("$state/previous/bin/peermon" --version) in
'peermon 4.0.0'*) eventually has_sessions "$bob" gpu1 ;;
*) eventually has_sessions "$bob" 'gpu1 gpu2' ;;
esac

step "its daemon accepts gpu1's reply, which has a session"
as "$bob" gpu1 'tmux new-session -d sleep 3600'
expect 0 as "$bob" gpu2 '/opt/previous/bin/peermon jobs; peermon ssh --recent'
not_printed 'warning|did not answer'
