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

# Print an optspec for argparse to handle cmd's options that are independent of any subcommand.
function __fish_peermon_global_optspecs
    string join \n v/version h/help
end

function __fish_peermon_needs_command
    # Figure out if the current invocation already has a command.
    set -l cmd (commandline -opc)
    set -e cmd[1]
    argparse -s (__fish_peermon_global_optspecs) -- $cmd 2>/dev/null
    or return
    if set -q argv[1]
        # Also print the command, so this can be used to figure out what it is.
        echo $argv[1]
        return 1
    end
    return 0
end

function __fish_peermon_using_subcommand
    set -l cmd (__fish_peermon_needs_command)
    test -z "$cmd"
    and return 1
    contains -- $cmd[1] $argv
end

complete -c peermon -n "__fish_peermon_needs_command" -s v -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_needs_command" -s h -l help -d 'Print help'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "daemon" -d 'Monitor this host and exchange metrics with its peers'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "query" -d 'List available hosts, best first'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "top" -d 'Show a live view of all hosts'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "status" -d 'Show the daemon\'s health and the hosts in each state'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "serve" -d 'Serve a dashboard, a JSON API and Prometheus metrics'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "history" -d 'Show a host\'s past metrics, or summarise all hosts'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "events" -d 'List when hosts joined, left, failed or were drained'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "inventory" -d 'Print an Ansible inventory'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "show" -d 'Show the details of one host'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "gpus" -d 'List GPUs and their state'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "ssh" -d 'Log in to the best host'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "run" -d 'Run a command on the best host or the next free GPU'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "jobs" -d 'List your jobs, or everyone\'s'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "logs" -d 'Print the output of a detached job'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "cancel" -d 'End your waiting or running jobs'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "limit" -d 'Slow down, pause or release your queued jobs'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "wait" -d 'Wait for detached jobs and return their exit status'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "rerun" -d 'Submit failed or cancelled detached jobs again'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "workers" -d 'Keep a command running on N idle hosts'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "ssh-config" -d 'Make \'ssh lab\', scp, rsync and git use the best host'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "connect" -d 'Relay a laptop\'s ssh connection to the best host'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "mpigen" -d 'Write an MPI host file of the best hosts'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "dns-update" -d 'Point a DNS name to the best hosts'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "drain" -d 'Stop sending new work to hosts'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "undrain" -d 'Return drained hosts to service'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "net" -d 'Deploy a private network over ssh, without root'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "settings" -d 'Read, change or check peermon.toml'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "keygen" -d 'Generate a shared cluster key'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "invite" -d 'Print a code that lets another host join this network'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "join" -d 'Join a network with a code from \'peermon invite\''
complete -c peermon -n "__fish_peermon_needs_command" -f -a "doctor" -d 'Diagnose problems and suggest fixes'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "completions" -d 'Generate shell completions'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "upgrade-check" -d 'List the versions in use and check their compatibility'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "simulate" -d 'Simulate a network of any size'
complete -c peermon -n "__fish_peermon_needs_command" -f -a "demo" -d 'Start a demo network on this machine'
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -s p -l port -d 'Listen for gossip on this UDP port; PORT+1 is used too [default: 1288]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -s f -l machines -d 'Read seed hosts from FILE [default: /etc/peermon/machines.txt]' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -s i -l valid-ips -d 'Read allowed address prefixes from FILE [default: /etc/peermon/valid_ips.txt]' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -s l -l client-port -d 'Serve local clients on this port, which also names the socket [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l legacy-clients -d 'Serve PeerMon 1.1 clients on this port of 127.0.0.1' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -s n -l interval -d 'Report metrics every SECS seconds, 0.2 to 300; 0 or less selects the default [default: 20]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l share -d 'Also serve these users and @groups; requires --user' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l advertise -d 'Advertise this address to peers' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l interface -d 'Advertise the address of this interface' -r -f -a "(__fish_print_interfaces)"
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l name -d 'Advertise this name [default: the host name]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l label -d 'Attach a label to this host (repeatable)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l key-file -d 'Read the cluster key from FILE [default: /etc/peermon/gossip.key, if it exists]' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l network -d 'Join the network with this name and ignore all others [default: default]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l max-datagram -d 'Limit UDP payloads to this size, 1000 to 1400 [default: 1200]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l proc-root -d 'Read this host\'s metrics from DIR' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l log -d 'Set the log level: error, warn, info or debug [default: info]' -r -f -a "error\t''
warn\t''
info\t''
debug\t''"
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -s c -l collector -d 'Collect metrics only; never send work to this host'
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l no-discovery -d 'Do not search DNS for peers when no seed hosts are listed'
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l no-tcp -d 'Serve clients through the Unix socket only'
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -s u -l user -d 'Run a private daemon as the current user, configured in ~/.config/peermon'
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l detach -d 'Start in the background and return when the daemon is ready'
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l stop -d 'Stop your private daemon on this host'
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -l check -d 'Check the configuration and exit'
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -s v -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand daemon" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand query" -s n -l num -l n -d 'List at most N hosts' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand query" -l output -d 'Print table, names, json, csv, nagios or checkmk' -r -f -a "table\t''
names\t''
json\t''
csv\t''
nagios\t''
checkmk\t''"
complete -c peermon -n "__fish_peermon_using_subcommand query" -l fields -d 'Select columns, such as name,load; \'help\' lists them' -r -f -a "(__peermon_list printf '%s\\n' name address addresses port state age_seconds load1 pending cores load_per_core memory_available_bytes memory_total_bytes uptime_seconds collector labels version recent_load pressure_cpu_percent pressure_memory_percent pressure_io_percent users console gpus gpus_free gpu_memory_free_bytes gpu_model gpu_trouble gpu_list facts reboot_required throttled swap_used_bytes tmp_free_bytes free user_names drained drain_reason drained_by drained_seconds check failing physical_cores drained_until facts_text facts_error cpu_used_percent io_waiting_percent disk_read_bytes disk_write_bytes net_receive_bytes net_send_bytes consumers other_cpus other_memory_bytes processes_hidden cpu_model cpu_arch cpu_max_mhz disk_used_percent help)"
complete -c peermon -n "__fish_peermon_using_subcommand query" -l sort -d 'Sort by fields, such as name or -mem,load' -r -f -a "(__peermon_list __peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand query" -l at -l ago -d 'Show all hosts as they were at TIME, such as 03:10 or 2h (ago); --json is the only other output option' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand query" -l watch -d 'Repeat every INTERVAL [default: 2s]; with --json, print one object per line' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand query" -l write -d 'Write the output to FILE atomically, unless it is empty or --min or --strict is not met; with --watch, keep the file up to date' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand query" -l max-down -d 'With --output nagios or checkmk, warn if more than N hosts are down [default: 5% of the hosts]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand query" -l words -d 'List field or pool names for shell completion' -r -f -a "where\t''
pool\t''
label\t''
gpu\t''"
complete -c peermon -n "__fish_peermon_using_subcommand query" -l wait -d 'Wait until enough hosts are eligible, for at most DURATION, such as 1h30m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand query" -l check -d 'Exit 0 if this host matches EXPR, otherwise 4' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand query" -l check-limit -d 'Exit 0 if this host matches EXPR, otherwise 1, even on errors (for parallel --limit)' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand query" -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c peermon -n "__fish_peermon_using_subcommand query" -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand query" -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand query" -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand query" -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand query" -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand query" -l gpu -d 'Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand query" -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand query" -l cores -d 'Require at least N cores' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand query" -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand query" -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand query" -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand query" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand query" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand query" -l all -d 'Include drained, down and other unavailable hosts'
complete -c peermon -n "__fish_peermon_using_subcommand query" -l json -d 'Print JSON (same as --output json)'
complete -c peermon -n "__fish_peermon_using_subcommand query" -s I -l ip -l IP -d 'Print IP addresses instead of names'
complete -c peermon -n "__fish_peermon_using_subcommand query" -l fold -d 'Print a compact host list, such as node[1-3,7]'
complete -c peermon -n "__fish_peermon_using_subcommand query" -l count -d 'Print only the number of hosts'
complete -c peermon -n "__fish_peermon_using_subcommand query" -l self -d 'Show only this host'
complete -c peermon -n "__fish_peermon_using_subcommand query" -l status -d 'Show the daemon\'s health and counters'
complete -c peermon -n "__fish_peermon_using_subcommand query" -l health -d 'Exit 3 if the daemon does not answer or has stalled (for watchdogs; reads no settings files)'
complete -c peermon -n "__fish_peermon_using_subcommand query" -l checks -d 'With --output nagios or checkmk, let failed checks, full disks and failed GPUs change the state'
complete -c peermon -n "__fish_peermon_using_subcommand query" -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c peermon -n "__fish_peermon_using_subcommand query" -s m -l mem -d 'Rank by available memory'
complete -c peermon -n "__fish_peermon_using_subcommand query" -s r -l random -d 'Rank in random order'
complete -c peermon -n "__fish_peermon_using_subcommand query" -l exclude-self -d 'Exclude this host'
complete -c peermon -n "__fish_peermon_using_subcommand query" -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c peermon -n "__fish_peermon_using_subcommand query" -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c peermon -n "__fish_peermon_using_subcommand query" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand query" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand top" -l sort -d 'Sort hosts by KEY' -r -f -a "best\t''
name\t''
load\t''
memory\t''
gpus\t''
users\t''
age\t''"
complete -c peermon -n "__fish_peermon_using_subcommand top" -l where -d 'Show only hosts that match EXPR, such as \'gpus_free >= 2\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand top" -l pool -d 'Show only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand top" -l gpu -d 'Show only hosts with these GPUs free: 2, 24G, 2x24G or a100:2' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand top" -l view -d 'Start in this view' -r -f -a "hosts\t''
gpus\t''
jobs\t''"
complete -c peermon -n "__fish_peermon_using_subcommand top" -l group -d 'Group hosts by this label' -r -f -a "(__peermon_output query --words label)"
complete -c peermon -n "__fish_peermon_using_subcommand top" -s d -l delay -d 'Refresh at this interval' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand top" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand top" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand top" -l once -d 'Print one snapshot and exit'
complete -c peermon -n "__fish_peermon_using_subcommand top" -l readonly -d 'Disable the drain and undrain keys'
complete -c peermon -n "__fish_peermon_using_subcommand top" -l ascii -d 'Draw with ASCII characters only'
complete -c peermon -n "__fish_peermon_using_subcommand top" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand top" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand status" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand status" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand status" -l json -d 'Print the daemon\'s status as JSON'
complete -c peermon -n "__fish_peermon_using_subcommand status" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand status" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand serve" -l listen -d 'Listen on PORT (loopback only), ADDRESS:PORT or unix:PATH' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand serve" -l listen-group -d 'Let members of GROUP connect to the Unix socket' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand serve" -l listen-mode -d 'Set the permissions of the Unix socket, in octal' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand serve" -l allow -d 'Accept clients from NETWORK, such as 192.168.7.0/24 or \'interfaces\' (repeatable)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand serve" -l name -d 'Accept NAME in URLs as well as this host\'s own names (repeatable)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand serve" -l seats -d 'Draw the room map from the seat plan in FILE' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand serve" -l haproxy-agent -d 'Answer HAProxy agent checks on this address' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand serve" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand serve" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand serve" -l people -d 'Show users and job names even when listening on a network address'
complete -c peermon -n "__fish_peermon_using_subcommand serve" -l no-people -d 'Hide users and job names, for example behind a reverse proxy'
complete -c peermon -n "__fish_peermon_using_subcommand serve" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand serve" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand history" -l since -d 'Start at TIME, such as 3h or 7d (ago), 03:00 or \'friday 22:00\'' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand history" -l until -d 'End at TIME instead of now' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand history" -l field -d 'Show only this metric' -r -f -a "load\t''
memory\t''
gpus\t''
users\t''"
complete -c peermon -n "__fish_peermon_using_subcommand history" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand history" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand history" -s a -l all -d 'Summarise each host and the whole lab'
complete -c peermon -n "__fish_peermon_using_subcommand history" -l json -d 'Print JSON'
complete -c peermon -n "__fish_peermon_using_subcommand history" -l csv -d 'Print CSV with one line per sample, or per host with --all'
complete -c peermon -n "__fish_peermon_using_subcommand history" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand history" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand events" -l since -d 'Start at TIME, such as 3h or 7d (ago), 03:00 or \'friday 22:00\'' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand events" -l until -d 'End at TIME instead of now' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand events" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand events" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand events" -s f -l follow -d 'Print new events as they happen, until interrupted'
complete -c peermon -n "__fish_peermon_using_subcommand events" -l json -d 'Print JSON; with --follow, one object per line'
complete -c peermon -n "__fish_peermon_using_subcommand events" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand events" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand inventory" -l host -d 'Print the variables of one host' -r -f -a "(__peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand inventory" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand inventory" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand inventory" -l list -d 'Print all groups, hosts and variables (the default)'
complete -c peermon -n "__fish_peermon_using_subcommand inventory" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand inventory" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand show" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand show" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand show" -l json -d 'Print JSON in the format of peermon query --json, with the running jobs'
complete -c peermon -n "__fish_peermon_using_subcommand show" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand show" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l cores -d 'Require at least N cores' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l gpu -d 'List only GPUs of this model or size, free or not, such as a100 or 24G' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l free -d 'List only free GPUs'
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l json -d 'Print JSON'
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -s m -l mem -d 'Rank by available memory'
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -s r -l random -d 'Rank in random order'
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l exclude-self -d 'Exclude this host'
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s n -l num -l n -d 'Try at most N hosts [default: all tied for best, plus 5]; with -i, list N [default: 1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l wait -d 'Queue until a host is available, for at most TIME (such as 10m)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l host -d 'Connect to this host, however busy it is' -r -f -a "(__peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l gpu -d 'Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l cores -d 'Require at least N cores' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s l -d 'Log in as this user' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s o -d 'Set an ssh_config(5) option, such as Port=2222' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s L -d 'Forward a local port' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s R -d 'Forward a remote port' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s D -d 'Open a SOCKS proxy' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s J -d 'Jump through other hosts' -r -f -a "(__peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s F -d 'Use FILE as the ssh configuration' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s E -d 'Log to a file' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l ssh-arg -d 'Pass one more argument to ssh; may be repeated' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s i -l info -d 'List the best hosts instead of logging in'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s v -l verbose -d 'Show the candidate hosts and how they are probed'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s I -l ip -l IP -d 'Use IP addresses instead of names'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l print -d 'Print the ssh command without connecting or reserving'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l no-probe -d 'Skip the check that the host\'s sshd answers'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l no-pending -d 'Do not count this login as pending load'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l sticky -d 'Prefer your usual host while it is nearly as good as the best'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l back -d 'Return to the host you used last'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l recent -d 'List the hosts of your open sessions and recent logins'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l gpu-uuid -d 'Identify NVIDIA GPUs by UUID instead of index'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s m -l mem -d 'Rank by available memory'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s r -l random -d 'Rank in random order'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l exclude-self -d 'Exclude this host'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s A -d 'Forward the agent'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s X -d 'Forward X11'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s Y -d 'Forward trusted X11'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s t -d 'Allocate a terminal; give twice to force it'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s T -d 'Do not allocate a terminal'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s N -d 'Do not run a remote command'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s f -d 'Go to the background'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s C -d 'Compress the connection'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s 4 -d 'Use IPv4 only'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s 6 -d 'Use IPv6 only'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand run" -l log -d 'Write a detached job\'s output to FILE; %j is its id and %x its name [default: peermon-%j.out]' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand run" -l retries -d 'Run a detached job again, up to N times, if it fails or is lost [default: 0]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l max-running -d 'Start a detached job only while fewer than N with its --name are running' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -s L -d 'Forward a local port to the job\'s host, as ssh -L does; may be repeated' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -s n -l num -d 'Start one copy on each of N hosts, all or none, with the variables that torchrun needs' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l time -d 'End the job after it has run for TIME, such as 30m, 8h or 8:00:00 [default: the host\'s limit]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l nice -d 'Lower the job\'s priority by N, from 0 to 19' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l wait -d 'Wait at most TIME for a host, such as 10m [default: no limit]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l lost-after -d 'End the job after TIME without contact' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l cpus -d 'Reserve N CPUs on each host, and set OMP_NUM_THREADS and its relatives' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l memory -d 'Reserve SIZE of memory on each host, such as 16G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l name -d 'Show the job as NAME in \'peermon jobs\'' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l chdir -d 'Run in DIR [default: the current directory]' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand run" -l env -d 'Pass or set an environment variable; may be repeated' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l export -d 'Pass all of the environment, or a minimal set: auto, all or minimal [default: auto]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l grace -d 'Kill the job if it is still running TIME after a signal or its time limit' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -s l -d 'Log in as USER' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -s o -d 'Pass an ssh_config(5) option to ssh, such as Port=2222' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -s F -d 'Use FILE as the ssh configuration' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand run" -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c peermon -n "__fish_peermon_using_subcommand run" -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand run" -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand run" -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand run" -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l cores -d 'Require at least N cores' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand run" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand run" -l gpu -d 'Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand run" -s t -l terminal -d 'Allocate a terminal; without COMMAND, run your shell'
complete -c peermon -n "__fish_peermon_using_subcommand run" -l detach -d 'Print the job\'s id and return; the job survives logout'
complete -c peermon -n "__fish_peermon_using_subcommand run" -l first -d 'Go before your other jobs that wait on this host'
complete -c peermon -n "__fish_peermon_using_subcommand run" -l mpi -d 'Start COMMAND only on the first host, and give its mpirun one slot for each reserved GPU or CPU of every host'
complete -c peermon -n "__fish_peermon_using_subcommand run" -l no-wait -d 'Fail if no host is available now'
complete -c peermon -n "__fish_peermon_using_subcommand run" -s v -l verbose -d 'Show the candidate hosts and the one chosen'
complete -c peermon -n "__fish_peermon_using_subcommand run" -l gpu-uuid -d 'Identify NVIDIA GPUs by UUID instead of index'
complete -c peermon -n "__fish_peermon_using_subcommand run" -l no-probe -d 'Skip the check that the host\'s sshd answers'
complete -c peermon -n "__fish_peermon_using_subcommand run" -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c peermon -n "__fish_peermon_using_subcommand run" -s m -l mem -d 'Rank by available memory'
complete -c peermon -n "__fish_peermon_using_subcommand run" -s r -l random -d 'Rank in random order'
complete -c peermon -n "__fish_peermon_using_subcommand run" -l exclude-self -d 'Exclude this host'
complete -c peermon -n "__fish_peermon_using_subcommand run" -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c peermon -n "__fish_peermon_using_subcommand run" -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c peermon -n "__fish_peermon_using_subcommand run" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand run" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand jobs" -l host -d 'List only jobs that run or ran on these hosts' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand jobs" -s u -l user -d 'List the running and waiting jobs of these users' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand jobs" -l state -d 'Select only jobs in these states, such as waiting,running' -r -f -a "(__peermon_list printf '%s\\n' running waiting stalled failed timeout lost cancelled done)"
complete -c peermon -n "__fish_peermon_using_subcommand jobs" -l words -d 'Print ids and names for shell completion' -r -f -a "detached\t''
unfinished\t''
any\t''"
complete -c peermon -n "__fish_peermon_using_subcommand jobs" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand jobs" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand jobs" -s a -l all -d 'List the running and waiting jobs of all users'
complete -c peermon -n "__fish_peermon_using_subcommand jobs" -l failed -d 'Select only jobs that failed, timed out or were lost, and have not been rerun'
complete -c peermon -n "__fish_peermon_using_subcommand jobs" -l json -d 'Print JSON'
complete -c peermon -n "__fish_peermon_using_subcommand jobs" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand jobs" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand logs" -s n -l lines -d 'Print only the last N lines of each job' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand logs" -l state -d 'Select only jobs in these states, such as waiting,running' -r -f -a "(__peermon_list printf '%s\\n' running waiting stalled failed timeout lost cancelled done)"
complete -c peermon -n "__fish_peermon_using_subcommand logs" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand logs" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand logs" -l failed -d 'Select only jobs that failed, timed out or were lost, and have not been rerun'
complete -c peermon -n "__fish_peermon_using_subcommand logs" -s f -l follow -d 'Print new output until the job ends; follow several jobs one at a time'
complete -c peermon -n "__fish_peermon_using_subcommand logs" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand logs" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand cancel" -l state -d 'Select only jobs in these states, such as waiting,running' -r -f -a "(__peermon_list printf '%s\\n' running waiting stalled failed timeout lost cancelled done)"
complete -c peermon -n "__fish_peermon_using_subcommand cancel" -s l -d 'Log in as USER, for a foreground job that was started with -l' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand cancel" -s o -d 'Pass an ssh_config(5) option to ssh, for a foreground job that needed it' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand cancel" -s F -d 'Use FILE as the ssh configuration, for a foreground job that needed it' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand cancel" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand cancel" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand cancel" -l all -d 'Cancel all of your waiting and running jobs'
complete -c peermon -n "__fish_peermon_using_subcommand cancel" -l failed -d 'Select only jobs that failed, timed out or were lost, and have not been rerun'
complete -c peermon -n "__fish_peermon_using_subcommand cancel" -l force -d 'Dismiss detached jobs whose host is gone for good'
complete -c peermon -n "__fish_peermon_using_subcommand cancel" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand cancel" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand limit" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand limit" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand limit" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand limit" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand wait" -l state -d 'Select only jobs in these states, such as waiting,running' -r -f -a "(__peermon_list printf '%s\\n' running waiting stalled failed timeout lost cancelled done)"
complete -c peermon -n "__fish_peermon_using_subcommand wait" -s t -l timeout -d 'Give up after TIME, such as 10m, and exit with 124; the jobs continue' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand wait" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand wait" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand wait" -l all -d 'Wait for all of your unfinished detached jobs, and count the failures that you have not seen'
complete -c peermon -n "__fish_peermon_using_subcommand wait" -l failed -d 'Select only jobs that failed, timed out or were lost, and have not been rerun'
complete -c peermon -n "__fish_peermon_using_subcommand wait" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand wait" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l state -d 'Select only jobs in these states, such as waiting,running' -r -f -a "(__peermon_list printf '%s\\n' running waiting stalled failed timeout lost cancelled done)"
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l script -d 'Choose the version of a shell script that has changed since the submission' -r -f -a "saved\t''
current\t''"
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l time -d 'Replace the time limit, such as 12h' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l memory -d 'Replace the reserved memory, such as 32G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l gpu -d 'Replace the reserved GPUs: 2, 24G, 2x24G or a100:2' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l cpus -d 'Replace the number of reserved CPUs' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l max-running -d 'Replace the limit on running jobs with the same name' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l env -d 'Pass or set an environment variable; may be repeated' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l exclude -d 'Replace the excluded hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l failed -d 'Select only jobs that failed, timed out or were lost, and have not been rerun'
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l force -d 'Also rerun lost jobs that may still be running'
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l first -d 'Put the jobs before your other waiting jobs'
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand workers" -s n -l num -d 'Keep one worker on each of N hosts' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l retire -d 'Run this shell command on a worker\'s host before withdrawing the worker' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l nice -d 'Lower the workers\' priority by N, from 0 to 19; under systemd, other users may not benefit' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l lost-after -d 'End a worker after TIME without contact' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l cpus -d 'Reserve N CPUs on each host, and set OMP_NUM_THREADS and its relatives' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l memory -d 'Reserve SIZE of memory on each host, such as 16G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l name -d 'Show the job as NAME in \'peermon jobs\'' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l chdir -d 'Run in DIR [default: the current directory]' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l env -d 'Pass or set an environment variable; may be repeated' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l export -d 'Pass all of the environment, or a minimal set: auto, all or minimal [default: auto]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l grace -d 'Kill the job if it is still running TIME after a signal or its time limit' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -s l -d 'Log in as USER' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -s o -d 'Pass an ssh_config(5) option to ssh, such as Port=2222' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -s F -d 'Use FILE as the ssh configuration' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l gpu -d 'Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l cores -d 'Require at least N cores' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l json -d 'Print events as JSON lines, and send the workers\' output to stderr'
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l control -d 'Read \'scale N\' lines from stdin, and stop when it closes'
complete -c peermon -n "__fish_peermon_using_subcommand workers" -s v -l verbose -d 'Show the candidate hosts and the one chosen'
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l gpu-uuid -d 'Identify NVIDIA GPUs by UUID instead of index'
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l no-probe -d 'Skip the check that the host\'s sshd answers'
complete -c peermon -n "__fish_peermon_using_subcommand workers" -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c peermon -n "__fish_peermon_using_subcommand workers" -s m -l mem -d 'Rank by available memory'
complete -c peermon -n "__fish_peermon_using_subcommand workers" -s r -l random -d 'Rank in random order'
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l exclude-self -d 'Exclude this host'
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c peermon -n "__fish_peermon_using_subcommand workers" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand workers" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and not __fish_seen_subcommand_from install remove prepare print keys forget" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and not __fish_seen_subcommand_from install remove prepare print keys forget" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and not __fish_seen_subcommand_from install remove prepare print keys forget" -f -a "install" -d 'Add an alias to ~/.ssh/config'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and not __fish_seen_subcommand_from install remove prepare print keys forget" -f -a "remove" -d 'Remove aliases'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and not __fish_seen_subcommand_from install remove prepare print keys forget" -f -a "prepare" -d 'Record unknown host keys and test a login to every host'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and not __fish_seen_subcommand_from install remove prepare print keys forget" -f -a "print" -d 'Print an alias for a laptop that connects through this host'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and not __fish_seen_subcommand_from install remove prepare print keys forget" -f -a "keys" -d 'Print the known-hosts lines for a laptop\'s alias or a DNS name'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and not __fish_seen_subcommand_from install remove prepare print keys forget" -f -a "forget" -d 'Make a sticky alias choose its host again'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l name -d 'Name the alias, as in `ssh lab`' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -s n -l num -l n -d 'Try at most N hosts [default: all tied for best, plus 5]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l gpu -d 'Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l cores -d 'Require at least N cores' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l no-sticky -d 'Choose a host for each connection, as with ranking or filter options'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l sticky -d 'Keep one host while any connection is open, and for 8 hours afterwards'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l no-probe -d 'Skip the check that the host\'s sshd answers'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l no-pending -d 'Do not count this login as pending load'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -s m -l mem -d 'Rank by available memory'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -s r -l random -d 'Rank in random order'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l exclude-self -d 'Exclude this host'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from install" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from remove" -l name -d 'Remove only this alias [default: all]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from remove" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from remove" -s h -l help -d 'Print help'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from prepare" -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from prepare" -l where -d 'Require EXPR, such as \'gpus > 0\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from prepare" -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from prepare" -s l -d 'Log in as this user' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from prepare" -s o -d 'Set an ssh_config(5) option, such as Port=2222' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from prepare" -s J -d 'Jump through other hosts' -r -f -a "(__peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from prepare" -s F -d 'Use FILE as the ssh configuration' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from prepare" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from prepare" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from prepare" -s y -l yes -d 'Record unknown host keys without asking'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from prepare" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from prepare" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l via -d 'Reach this host from the laptop as GATEWAY, such as gate or ada@gate:2222' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l name -d 'Name the alias, as in `ssh lab`' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l ssh-port -d 'Reach the hosts\' sshd on PORT [default: from the gateway\'s ssh configuration]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l gpu -d 'Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l cores -d 'Require at least N cores' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -s m -l mem -d 'Rank by available memory'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -s r -l random -d 'Rank in random order'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l exclude-self -d 'Exclude this host'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from print" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l name -d 'Name the alias, as in `ssh lab`' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l ssh-port -d 'Reach the hosts\' sshd on PORT [default: from the gateway\'s ssh configuration]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l gpu -d 'Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l cores -d 'Require at least N cores' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -s m -l mem -d 'Rank by available memory'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -s r -l random -d 'Rank in random order'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l exclude-self -d 'Exclude this host'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from keys" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l gpu -d 'Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l cores -d 'Require at least N cores' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -s m -l mem -d 'Rank by available memory'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -s r -l random -d 'Rank in random order'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l exclude-self -d 'Exclude this host'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand ssh-config; and __fish_seen_subcommand_from forget" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l ssh-port -d 'Reach the hosts\' sshd on PORT [default: from the gateway\'s ssh configuration]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l gpu -d 'Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l cores -d 'Require at least N cores' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand connect" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l new -d 'Choose the best host again, and keep that one'
complete -c peermon -n "__fish_peermon_using_subcommand connect" -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c peermon -n "__fish_peermon_using_subcommand connect" -s m -l mem -d 'Rank by available memory'
complete -c peermon -n "__fish_peermon_using_subcommand connect" -s r -l random -d 'Rank in random order'
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l exclude-self -d 'Exclude this host'
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c peermon -n "__fish_peermon_using_subcommand connect" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand connect" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -s n -l num -l n -d 'Choose up to N hosts, or with -x enough hosts for N slots [default: 1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -s s -l slots -d 'Give each host N slots, one per physical core, or one per free GPU' -r -f -a "cores\t''
gpus\t''"
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l format -d 'Write the format of this launcher [default: openmpi]' -r -f -a "openmpi\t''
mpich\t''
intel\t''
slurm\t''
pbs\t''
hosts\t''
deepspeed\t''
torchrun\t''
ray\t''
dask\t''
parallel\t''"
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l wait -d 'Wait until enough hosts are available, for at most TIME (such as 10m)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l gpu -d 'Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l cores -d 'Require at least N cores' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -s i -l info -d 'Print the host file instead of writing it'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -s v -l verbose -d 'Show the chosen hosts as a table'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -s I -l ip -l IP -d 'Write IP addresses instead of names'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -s q -l quantify -d 'Give each host one slot per CPU, counting hardware threads'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -s x -l cpus -d 'Make -n count slots instead of hosts (needs -q or -s cores)'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l exact -d 'Write exactly N slots in total, or fail (needs -x)'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l print-include -d 'Print the value for deepspeed --include that selects the free GPUs'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l no-pending -d 'Do not count the job as pending load on the chosen hosts'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -s m -l mem -d 'Rank by available memory'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -s r -l random -d 'Rank in random order'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l exclude-self -d 'Exclude this host'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand mpigen" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l zone -d 'Update a name in ZONE' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l name -d 'Update this label or fully qualified name [default: peermon]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -s n -l num -l n -d 'Publish the best N hosts [default: half of those tied for best, at least 5 (fewer with under 9 hosts), at most 16]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l ttl -d 'Set the records\' time to live [default: 5]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l server -d 'Send the update to this primary server [default: 127.0.0.1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l key-file -d 'Sign the update with the TSIG key in FILE' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l local-key -d 'Sign with BIND\'s session key, for `update-policy local` [default file: /run/named/session.key]' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l family -d 'Publish only this address family [default: 4 if hosts have fewer IPv6 than IPv4 addresses, otherwise both]' -r -f -a "4\t''
6\t''
both\t''"
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l only-network -d 'Publish only addresses in these comma-separated networks, such as 130.58.68 or 10.0.0.0/8 [default: valid_ips, this host\'s networks and, with a cluster key, advertised addresses]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l hysteresis -d 'Keep a published host until its cost exceeds its replacement\'s by PERCENT [default: 15]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l timeout -d 'Limit the whole DNS exchange to this time, from 0.1 to 60 seconds [default: 5]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l gpu -d 'Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G' -r -f -a "(__peermon_output query --words gpu)"
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l cores -d 'Require at least N cores' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l dry-run -d 'Query the server and print the update as an nsupdate script; without a server, print the records'
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l cron -d 'Log to syslog, and print only a new failure, or a lasting one once a day'
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -s m -l mem -d 'Rank by available memory'
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -s r -l random -d 'Rank in random order'
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l exclude-self -d 'Exclude this host'
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand dns-update" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand drain" -s r -l reason -d 'Record TEXT as the reason, and treat all arguments as hosts' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand drain" -l until -d 'End the drain at TIME: 2h, 18:00, \'tomorrow 08:00\', monday or a date' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand drain" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand drain" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand drain" -s l -l list -d 'List drained hosts (the default without arguments)'
complete -c peermon -n "__fish_peermon_using_subcommand drain" -l stdin -d 'Read the request as JSON from stdin (used over ssh)'
complete -c peermon -n "__fish_peermon_using_subcommand drain" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand drain" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand undrain" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand undrain" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand undrain" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand undrain" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand net; and not __fish_seen_subcommand_from up status down add logs join leave" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand net; and not __fish_seen_subcommand_from up status down add logs join leave" -s h -l help -d 'Print help'
complete -c peermon -n "__fish_peermon_using_subcommand net; and not __fish_seen_subcommand_from up status down add logs join leave" -f -a "up" -d 'Install and start a private daemon on each host'
complete -c peermon -n "__fish_peermon_using_subcommand net; and not __fish_seen_subcommand_from up status down add logs join leave" -f -a "status" -d 'Show each host\'s state, version, uptime and peer count'
complete -c peermon -n "__fish_peermon_using_subcommand net; and not __fish_seen_subcommand_from up status down add logs join leave" -f -a "down" -d 'Stop the network\'s daemons'
complete -c peermon -n "__fish_peermon_using_subcommand net; and not __fish_seen_subcommand_from up status down add logs join leave" -f -a "add" -d 'Add hosts to the network'
complete -c peermon -n "__fish_peermon_using_subcommand net; and not __fish_seen_subcommand_from up status down add logs join leave" -f -a "logs" -d 'Print the end of a host\'s daemon log'
complete -c peermon -n "__fish_peermon_using_subcommand net; and not __fish_seen_subcommand_from up status down add logs join leave" -f -a "join" -d 'Use a network that another user shares with you (unrelated to \'peermon join\')'
complete -c peermon -n "__fish_peermon_using_subcommand net; and not __fish_seen_subcommand_from up status down add logs join leave" -f -a "leave" -d 'Stop using another user\'s network'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from up" -s f -l file -d 'Read hosts from FILE, one per line' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from up" -s p -l port -d 'Use UDP ports PORT and PORT+1 for gossip [default: derived from your user ID]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from up" -s l -l client-port -d 'Use PORT for local clients [default: derived from your user ID]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from up" -l share -d 'Let these users and @groups use the network, separated by commas [default: the saved list]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from up" -s u -l user -d 'Log in as USER on hosts given without USER@' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from up" -l ssh-arg -d 'Pass ARG to ssh; repeatable [default: the arguments saved by net up]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from up" -s j -l jobs -d 'Connect to N hosts at a time [default: 16]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from up" -l no-share -d 'Stop sharing the network'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from up" -l show-users -d 'Show everyone\'s user and job names (sets host.share_users on all hosts)'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from up" -l hide-users -d 'Hide those names again'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from up" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from up" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from status" -s u -l user -d 'Log in as USER on hosts given without USER@' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from status" -l ssh-arg -d 'Pass ARG to ssh; repeatable [default: the arguments saved by net up]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from status" -s j -l jobs -d 'Connect to N hosts at a time [default: 16]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from status" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from status" -s h -l help -d 'Print help'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from down" -s u -l user -d 'Log in as USER on hosts given without USER@' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from down" -l ssh-arg -d 'Pass ARG to ssh; repeatable [default: the arguments saved by net up]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from down" -s j -l jobs -d 'Connect to N hosts at a time [default: 16]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from down" -l purge -d 'Also remove the executable, the key, the host list, the history and the drains'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from down" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from down" -s h -l help -d 'Print help'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from add" -s u -l user -d 'Log in as USER on hosts given without USER@' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from add" -l ssh-arg -d 'Pass ARG to ssh; repeatable [default: the arguments saved by net up]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from add" -s j -l jobs -d 'Connect to N hosts at a time [default: 16]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from add" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from add" -s h -l help -d 'Print help'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from logs" -s n -l num -d 'Print the last N lines' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from logs" -s u -l user -d 'Log in as USER on hosts given without USER@' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from logs" -l ssh-arg -d 'Pass ARG to ssh; repeatable [default: the arguments saved by net up]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from logs" -s j -l jobs -d 'Connect to N hosts at a time [default: 16]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from logs" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from logs" -s h -l help -d 'Print help'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from join" -s u -l user -d 'Log in as USER on hosts given without USER@' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from join" -l ssh-arg -d 'Pass ARG to ssh; repeatable [default: the arguments saved by net up]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from join" -s j -l jobs -d 'Connect to N hosts at a time [default: 16]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from join" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from join" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from leave" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from leave" -s h -l help -d 'Print help'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and not __fish_seen_subcommand_from get set list check" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and not __fish_seen_subcommand_from get set list check" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and not __fish_seen_subcommand_from get set list check" -f -a "get" -d 'Print a setting\'s value'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and not __fish_seen_subcommand_from get set list check" -f -a "set" -d 'Change one setting and keep the rest of the file'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and not __fish_seen_subcommand_from get set list check" -f -a "list" -d 'List all settings with their values or defaults'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and not __fish_seen_subcommand_from get set list check" -f -a "check" -d 'Check the file for errors'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from get" -s f -l file -d 'Use this settings file [default: /etc/peermon/peermon.toml]' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from get" -l or-default -d 'Print the default if the file does not set KEY, even if the output is not a terminal'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from get" -s u -l user -d 'Use your own settings file (the default if there is no system installation)'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from get" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from get" -s h -l help -d 'Print help'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from set" -s f -l file -d 'Use this settings file [default: /etc/peermon/peermon.toml]' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from set" -s u -l user -d 'Use your own settings file (the default if there is no system installation)'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from set" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from set" -s h -l help -d 'Print help'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from list" -s f -l file -d 'Use this settings file [default: /etc/peermon/peermon.toml]' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from list" -s u -l user -d 'Use your own settings file (the default if there is no system installation)'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from list" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from check" -s f -l file -d 'Use this settings file [default: /etc/peermon/peermon.toml]' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from check" -s u -l user -d 'Use your own settings file (the default if there is no system installation)'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from check" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from check" -s h -l help -d 'Print help'
complete -c peermon -n "__fish_peermon_using_subcommand keygen" -l check -d 'Check that these key files are valid and private and have a key in common' -r -f -a "(__peermon_output query --words where)"
complete -c peermon -n "__fish_peermon_using_subcommand keygen" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand keygen" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand invite" -l uses -d 'Allow N hosts to join with the code' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand invite" -l expire -d 'Expire the code after this time (at most 10 minutes)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand invite" -l listen -d 'Listen on this TCP port [default: the gossip port number]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand invite" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand invite" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand invite" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand invite" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand join" -l replace -d 'Replace an existing cluster key'
complete -c peermon -n "__fish_peermon_using_subcommand join" -s u -l user -d 'Configure a private daemon, even when run as root'
complete -c peermon -n "__fish_peermon_using_subcommand join" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand join" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand doctor" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand doctor" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand doctor" -l json -d 'Print the results as one JSON object'
complete -c peermon -n "__fish_peermon_using_subcommand doctor" -s u -l user -d 'Check your private network\'s configuration if no daemon answers'
complete -c peermon -n "__fish_peermon_using_subcommand doctor" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand doctor" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand completions" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand completions" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand upgrade-check" -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand upgrade-check" -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand upgrade-check" -l json -d 'Print the versions and their hosts as JSON'
complete -c peermon -n "__fish_peermon_using_subcommand upgrade-check" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand upgrade-check" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -s n -d 'Simulate this many hosts (2 to 16,384)' -r -f -a "(__peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l interval -d 'Set the report interval' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l hours -d 'Run for this many hours of virtual time' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l loss -d 'Drop this percentage of datagrams' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l delay -d 'Delay each datagram, for example by 5 or 1..20 ms' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l kill -d 'Crash this percentage of hosts at the end (at least one)' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l split -d 'Partition the network temporarily, for example 50:50,2m..4m' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l cut -d 'Block traffic between this percentage of host pairs' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l churn -d 'Crash COUNT hosts per hour and restart each after a minute' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l slow -d 'Make this percentage of hosts stall occasionally for a second' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l seed -d 'Set the random seed' -r -f
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l system -d 'Compare these protocols (comma-separated)' -r -f -a "(__peermon_list printf '%s\\n' peermon peermon1.1 paper swim scuttlebutt)"
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l plot -d 'Write SVG charts of data age, traffic and crash detection' -r -F
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l json -d 'Print all results as JSON'
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand simulate" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c peermon -n "__fish_peermon_using_subcommand demo" -l version -d 'Print the version'
complete -c peermon -n "__fish_peermon_using_subcommand demo" -s h -l help -d 'Print help'
complete -c peermon -n "__fish_peermon_using_subcommand history" -f -a "(__peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand events" -f -a "(__peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand show" -f -a "(__peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand gpus" -f -a "(__peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -f -a "(__peermon_target)"
complete -c peermon -n "__fish_peermon_using_subcommand ssh" -f -a "(__peermon_command)"
complete -c peermon -n "__fish_peermon_using_subcommand run" -a "(__peermon_command)"
complete -c peermon -n "__fish_peermon_using_subcommand jobs" -f -a "(__peermon_output jobs --words any)"
complete -c peermon -n "__fish_peermon_using_subcommand logs" -f -a "(__peermon_output jobs --words detached)"
complete -c peermon -n "__fish_peermon_using_subcommand cancel" -f -a "(__peermon_output jobs --words unfinished)"
complete -c peermon -n "__fish_peermon_using_subcommand limit" -f -a "(__peermon_output jobs --words unfinished)"
complete -c peermon -n "__fish_peermon_using_subcommand wait" -f -a "(__peermon_output jobs --words detached)"
complete -c peermon -n "__fish_peermon_using_subcommand rerun" -f -a "(__peermon_output jobs --words detached)"
complete -c peermon -n "__fish_peermon_using_subcommand workers" -a "(__peermon_command)"
complete -c peermon -n "__fish_peermon_using_subcommand drain" -f -a "(__peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand undrain" -f -a "(__peermon_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from up" -f -a "(__peermon_ssh_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from down" -f -a "(__peermon_ssh_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from add" -f -a "(__peermon_ssh_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from logs" -f -a "(__peermon_ssh_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand net; and __fish_seen_subcommand_from join" -f -a "(__peermon_ssh_hosts)"
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from get" -f -a "gossip.port gossip.interval gossip.machines gossip.valid_ips gossip.key_file gossip.network gossip.max_datagram gossip.require_key gossip.authentic gossip.discovery host.collector host.name host.advertise host.interface host.cores host.memory host.labels host.console host.share_presence host.share_users host.share_programs host.max_gpus_per_user host.max_job_time host.min_job_nice host.kill_jobs_first sense.paths sense.disk_warning sense.gpu_idle_memory sense.gpu_idle_processes sense.gpu_integrated sense.checks history.hours history.people client.port client.tcp client.legacy_port client.socket choose.policy choose.cpu_delta choose.mem_delta choose.max_age choose.exclude ssh.program ssh.probe ssh.reuse ssh.always ssh.keep_environment ssh.keep_kerberos_ticket ssh.tries ssh.names ssh.sticky ssh.gpu_idle_timeout ssh.export mpigen.format dns.zone dns.name dns.count dns.ttl dns.server dns.key_file dns.hysteresis dns.min log sense.checks.sshd sense.checks.disk sense.checks.readonly sense.checks.gpu sense.checks.swap sense.checks.clock sense.checks.reboot"
complete -c peermon -n "__fish_peermon_using_subcommand settings; and __fish_seen_subcommand_from set" -f -a "gossip.port gossip.interval gossip.machines gossip.valid_ips gossip.key_file gossip.network gossip.max_datagram gossip.require_key gossip.authentic gossip.discovery host.collector host.name host.advertise host.interface host.cores host.memory host.labels host.console host.share_presence host.share_users host.share_programs host.max_gpus_per_user host.max_job_time host.min_job_nice host.kill_jobs_first sense.paths sense.disk_warning sense.gpu_idle_memory sense.gpu_idle_processes sense.gpu_integrated sense.checks history.hours history.people client.port client.tcp client.legacy_port client.socket choose.policy choose.cpu_delta choose.mem_delta choose.max_age choose.exclude ssh.program ssh.probe ssh.reuse ssh.always ssh.keep_environment ssh.keep_kerberos_ticket ssh.tries ssh.names ssh.sticky ssh.gpu_idle_timeout ssh.export mpigen.format dns.zone dns.name dns.count dns.ttl dns.server dns.key_file dns.hysteresis dns.min log sense.checks.sshd sense.checks.disk sense.checks.readonly sense.checks.gpu sense.checks.swap sense.checks.clock sense.checks.reboot"
complete -c peermon -n "__fish_peermon_using_subcommand completions" -f -a "bash zsh fish"
