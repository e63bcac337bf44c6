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

