# Runs peermon with the daemon that the command line selects, and hides its errors.
function __peermon_output
    set -l daemon
    set -l words (commandline -opc)
    for i in (seq (count $words))
        switch $words[$i]
            case -p --port --socket
                set daemon $words[$i..(math $i + 1)]
            case '--port=*' '--socket=*'
                set daemon $words[$i]
        end
    end
    timeout 1 peermon $argv $daemon 2>/dev/null
end

function __peermon_hosts
    __peermon_output query --all --output names
end

# [USER]@POOL
function __peermon_target
    set -l user (commandline -ct | string match -r '^.*@')
    printf '%s\n' $user(__peermon_output query --words pool)
end

# Completes the words after -- as a command line of their own.
function __peermon_command
    set -l words (commandline -opc)
    set -l separator (contains -i -- -- $words); or return
    set -e words[1..$separator]
    complete -C (string join -- ' ' (string escape -- $words) (commandline -ct))
end

function __peermon_ssh_hosts
    set -l user (commandline -ct | string match -r '^.*@')
    printf '%s\n' "$user"(timeout 1 peermon net hosts 2>/dev/null; __peermon_hosts; __fish_print_hostnames)
end

# __peermon_list COMMAND…: prefixes its output with the list items that are already typed.
function __peermon_list
    set -l before (commandline -ct | string replace -r '^--[^=]*=' '' | string match -r '^.*,')
    printf '%s\n' "$before"($argv)
end

complete -c smarterSSH -s n -l num -l n -d 'Try at most N hosts [default: all tied for best, plus 5]; with -i, list N [default: 1]' -r -f
complete -c smarterSSH -l wait -d 'Queue until a host is available, for at most TIME (such as 10m)' -r -f
complete -c smarterSSH -l host -d 'Connect to this host, however busy it is' -r -f -a "(__peermon_hosts)"
complete -c smarterSSH -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c smarterSSH -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c smarterSSH -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c smarterSSH -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c smarterSSH -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c smarterSSH -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c smarterSSH -l gpu -d 'Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G' -r -f -a "(__peermon_output query --words gpu)"
complete -c smarterSSH -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c smarterSSH -l cores -d 'Require at least N cores' -r -f
complete -c smarterSSH -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c smarterSSH -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c smarterSSH -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c smarterSSH -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c smarterSSH -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c smarterSSH -s l -d 'Log in as this user' -r -f
complete -c smarterSSH -s o -d 'Set an ssh_config(5) option, such as Port=2222' -r -f
complete -c smarterSSH -s L -d 'Forward a local port' -r -f
complete -c smarterSSH -s R -d 'Forward a remote port' -r -f
complete -c smarterSSH -s D -d 'Open a SOCKS proxy' -r -f
complete -c smarterSSH -s J -d 'Jump through other hosts' -r -f -a "(__peermon_hosts)"
complete -c smarterSSH -s F -d 'Use FILE as the ssh configuration' -r -F
complete -c smarterSSH -s E -d 'Log to a file' -r -F
complete -c smarterSSH -l ssh-arg -d 'Pass one more argument to ssh; may be repeated' -r -f
complete -c smarterSSH -s i -l info -d 'List the best hosts instead of logging in'
complete -c smarterSSH -s v -l verbose -d 'Show the candidate hosts and how they are probed'
complete -c smarterSSH -s I -l ip -l IP -d 'Use IP addresses instead of names'
complete -c smarterSSH -l print -d 'Print the ssh command without connecting or reserving'
complete -c smarterSSH -l no-probe -d 'Skip the check that the host\'s sshd answers'
complete -c smarterSSH -l no-pending -d 'Do not count this login as pending load'
complete -c smarterSSH -l sticky -d 'Prefer your usual host while it is nearly as good as the best'
complete -c smarterSSH -l back -d 'Return to the host you used last'
complete -c smarterSSH -l recent -d 'List the hosts of your open sessions and recent logins'
complete -c smarterSSH -l gpu-uuid -d 'Identify NVIDIA GPUs by UUID instead of index'
complete -c smarterSSH -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c smarterSSH -s m -l mem -d 'Rank by available memory'
complete -c smarterSSH -s r -l random -d 'Rank in random order'
complete -c smarterSSH -l exclude-self -d 'Exclude this host'
complete -c smarterSSH -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c smarterSSH -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c smarterSSH -s A -d 'Forward the agent'
complete -c smarterSSH -s X -d 'Forward X11'
complete -c smarterSSH -s Y -d 'Forward trusted X11'
complete -c smarterSSH -s t -d 'Allocate a terminal; give twice to force it'
complete -c smarterSSH -s T -d 'Do not allocate a terminal'
complete -c smarterSSH -s N -d 'Do not run a remote command'
complete -c smarterSSH -s f -d 'Go to the background'
complete -c smarterSSH -s C -d 'Compress the connection'
complete -c smarterSSH -s 4 -d 'Use IPv4 only'
complete -c smarterSSH -s 6 -d 'Use IPv6 only'
complete -c smarterSSH -l version -d 'Print the version'
complete -c smarterSSH -s h -l help -d 'Print help (see more with \'--help\')'
complete -c smarterSSH -f -a "(__peermon_target)"
complete -c smarterSSH -f -a "(__peermon_command)"
