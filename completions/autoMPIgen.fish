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

complete -c autoMPIgen -s n -l num -l n -d 'Choose up to N hosts, or with -x enough hosts for N slots [default: 1]' -r -f
complete -c autoMPIgen -s s -l slots -d 'Give each host N slots, one per physical core, or one per free GPU' -r -f -a "cores\t''
gpus\t''"
complete -c autoMPIgen -l format -d 'Write the format of this launcher [default: openmpi]' -r -f -a "openmpi\t''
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
complete -c autoMPIgen -l wait -d 'Wait until enough hosts are available, for at most TIME (such as 10m)' -r -f
complete -c autoMPIgen -l policy -d 'Select the ranking policy [default: balanced]' -r -f -a "balanced\t''
cpu\t''
mem\t''
random\t''
classic\t''"
complete -c autoMPIgen -l cpu-delta -d 'Treat costs that differ by at most COST as tied [default: 0.1]' -r -f
complete -c autoMPIgen -l mem-delta -d 'Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]' -r -f
complete -c autoMPIgen -l exclude -d 'Exclude hosts, such as login,node[1-3]' -r -f -a "(__peermon_list __peermon_hosts)"
complete -c autoMPIgen -l where -d 'Require EXPR, such as \'load < 2 && !console\'' -r -f -a "(__peermon_output query --words where)"
complete -c autoMPIgen -l pool -d 'Use only hosts in this pool from peermon.toml' -r -f -a "(__peermon_output query --words pool)"
complete -c autoMPIgen -l gpu -d 'Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G' -r -f -a "(__peermon_output query --words gpu)"
complete -c autoMPIgen -l mem-free -d 'Require SIZE of available memory, such as 32G' -r -f
complete -c autoMPIgen -l cores -d 'Require at least N cores' -r -f
complete -c autoMPIgen -l max-age -d 'Exclude hosts whose metrics are older than DURATION, such as 30s or 2m' -r -f
complete -c autoMPIgen -l min -d 'Fail if fewer than N hosts are eligible (exit 4)' -r -f
complete -c autoMPIgen -l seed -d 'Seed the random tie-breaking to make the order reproducible' -r -f
complete -c autoMPIgen -s p -l port -d 'Use the local daemon with this client port [default: 1981]' -r -f
complete -c autoMPIgen -l socket -d 'Connect to the daemon at this Unix socket or TCP address' -r -F
complete -c autoMPIgen -s i -l info -d 'Print the host file instead of writing it'
complete -c autoMPIgen -s v -l verbose -d 'Show the chosen hosts as a table'
complete -c autoMPIgen -s I -l ip -l IP -d 'Write IP addresses instead of names'
complete -c autoMPIgen -s q -l quantify -d 'Give each host one slot per CPU, counting hardware threads'
complete -c autoMPIgen -s x -l cpus -d 'Make -n count slots instead of hosts (needs -q or -s cores)'
complete -c autoMPIgen -l exact -d 'Write exactly N slots in total, or fail (needs -x)'
complete -c autoMPIgen -l print-include -d 'Print the value for deepspeed --include that selects the free GPUs'
complete -c autoMPIgen -l no-pending -d 'Do not count the job as pending load on the chosen hosts'
complete -c autoMPIgen -s c -l cpu -d 'Rank by CPU load per core (with -m: by both)'
complete -c autoMPIgen -s m -l mem -d 'Rank by available memory'
complete -c autoMPIgen -s r -l random -d 'Rank in random order'
complete -c autoMPIgen -l exclude-self -d 'Exclude this host'
complete -c autoMPIgen -l strict -d 'Fail if fewer hosts are found than -n requests (exit 5)'
complete -c autoMPIgen -l explain -d 'Show each host\'s cost, or why it is excluded'
complete -c autoMPIgen -l version -d 'Print the version'
complete -c autoMPIgen -s h -l help -d 'Print help (see more with \'--help\')'
