# shellcheck shell=bash
# Runs the documented recipe with its example tasks replaced. Node 3 loses power, and node 4 gets a console user.
start_network 0 0 0
cat >task <<'END'
#!/bin/sh
echo "$1" >>"started.$(hostname)"
until [ -e continue ]; do sleep 0.2; done
echo "$1"
END
chmod +x task
sed -i "s|'echo {}.*|-j2 --workdir . ./task ::: {1..20}|" /tmp/example
timeout 200 bash -e /tmp/example >results &
for host in 3 4 5; do eventually test -s started.node$host; done
power_off 3
sit_down 4
only_node5() { [ "$(<live-hosts)" = node5 ]; }
eventually only_node5
# parallel checks the file once a second.
sleep 2
before=$(<started.node4)
touch continue
wait $!
same "$(sort -n results)" "$(seq 20)"
same "$(<started.node4)" "$before"
