# Bash completion for peermon, generated from the parser's definitions by tests/it/repository/completion_files.rs.

# _peermon_command COMMAND: sets its subcommands, its options, and the options that take a value.
_peermon_command() {
    case $1 in
    'peermon') commands='daemon query top status serve history events inventory show gpus ssh run jobs logs cancel limit wait rerun workers ssh-config connect mpigen dns-update drain undrain net settings keygen invite join doctor completions upgrade-check simulate demo' options='-v --version -h --help' valued='' ;;
    'peermon daemon') commands='' options='-p --port -c --collector -f --machines -i --valid-ips -l --client-port --no-discovery --no-tcp --legacy-clients -n --interval -u --user --share --advertise --interface --name --label --key-file --network --max-datagram --detach --stop --check --proc-root --log -v --version -h --help' valued='-p --port -f --machines -i --valid-ips -l --client-port --legacy-clients -n --interval --share --advertise --interface --name --label --key-file --network --max-datagram --proc-root --log' ;;
    'peermon query') commands='' options='-n --num --n --all --output --json --fields --sort -I --ip --IP --fold --count --self --at --ago --watch --write --status --health --max-down --checks --wait --check --check-limit -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket --version -h --help' valued='-n --num --n --output --fields --sort --at --ago --write --max-down --check --check-limit --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --max-age --min --seed -p --port --socket' ;;
    'peermon top') commands='' options='--sort --where --pool --gpu --view --group -d --delay --once --readonly --ascii -p --port --socket --version -h --help' valued='--sort --where --pool --gpu --view --group -d --delay -p --port --socket' ;;
    'peermon status') commands='' options='--json -p --port --socket --version -h --help' valued='-p --port --socket' ;;
    'peermon serve') commands='' options='--listen --listen-group --listen-mode --allow --name --people --no-people --seats --haproxy-agent -p --port --socket --version -h --help' valued='--listen --listen-group --listen-mode --allow --name --seats --haproxy-agent -p --port --socket' ;;
    'peermon history') commands='' options='-a --all --since --until --field --json --csv -p --port --socket --version -h --help' valued='--since --until --field -p --port --socket' ;;
    'peermon events') commands='' options='--since --until -f --follow --json -p --port --socket --version -h --help' valued='--since --until -p --port --socket' ;;
    'peermon inventory') commands='' options='--list --host -p --port --socket --version -h --help' valued='--host -p --port --socket' ;;
    'peermon show') commands='' options='--json -p --port --socket --version -h --help' valued='-p --port --socket' ;;
    'peermon gpus') commands='' options='--free --json -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --mem-free --cores --exclude-self --max-age --min --seed --explain -p --port --socket --gpu --version -h --help' valued='--policy --cpu-delta --mem-delta --exclude --where --pool --mem-free --cores --max-age --min --seed -p --port --socket --gpu' ;;
    'peermon ssh') commands='' options='-i --info -n --num --n -v --verbose -I --ip --IP --print --no-probe --no-pending --wait --sticky --host --back --recent --gpu-uuid -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket -l -o -L -R -D -J -F -E -A -X -Y -t -T -N -f -C -4 -6 --ssh-arg --version -h --help' valued='-n --num --n --host --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --max-age --min --seed -p --port --socket -l -o -L -R -D -J -F -E --ssh-arg' ;;
    'peermon run') commands='' options='-t --terminal --detach --log --retries --max-running --first -L -n --num --mpi --time --nice --wait --no-wait --lost-after --cpus --memory --name --chdir --env --export --grace -v --verbose --gpu-uuid --no-probe -l -o -F -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket --gpu --version -h --help' valued='--log --retries --max-running -L -n --num --time --nice --lost-after --cpus --memory --name --chdir --env --export --grace -l -o -F --policy --cpu-delta --mem-delta --exclude --where --pool --mem-free --cores --max-age --min --seed -p --port --socket --gpu' ;;
    'peermon jobs') commands='' options='-a --all --host -u --user --state --failed --json -p --port --socket --version -h --help' valued='--host -u --user --state -p --port --socket' ;;
    'peermon logs') commands='' options='-n --lines --state --failed -f --follow -p --port --socket --version -h --help' valued='-n --lines --state -p --port --socket' ;;
    'peermon cancel') commands='' options='--all --state --failed --force -l -o -F -p --port --socket --version -h --help' valued='--state -l -o -F -p --port --socket' ;;
    'peermon limit') commands='' options='-p --port --socket --version -h --help' valued='-p --port --socket' ;;
    'peermon wait') commands='' options='--all --state --failed -t --timeout -p --port --socket --version -h --help' valued='--state -t --timeout -p --port --socket' ;;
    'peermon rerun') commands='' options='--state --failed --force --script --first --time --memory --gpu --cpus --max-running --env --exclude -p --port --socket --version -h --help' valued='--state --script --time --memory --gpu --cpus --max-running --env --exclude -p --port --socket' ;;
    'peermon workers') commands='' options='-n --num --retire --nice --json --control --lost-after --cpus --memory --name --chdir --env --export --grace -v --verbose --gpu-uuid --no-probe -l -o -F -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket --version -h --help' valued='-n --num --retire --nice --lost-after --cpus --memory --name --chdir --env --export --grace -l -o -F --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --max-age --min --seed -p --port --socket' ;;
    'peermon ssh-config') commands='install remove prepare print keys forget' options='--version -h --help' valued='' ;;
    'peermon ssh-config install') commands='' options='--no-sticky --name --sticky -n --num --n --no-probe --no-pending -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket --version -h --help' valued='--name -n --num --n --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --max-age --min --seed -p --port --socket' ;;
    'peermon ssh-config remove') commands='' options='--name --version -h --help' valued='--name' ;;
    'peermon ssh-config prepare') commands='' options='-y --yes --exclude --where --pool -l -o -J -F -p --port --socket --version -h --help' valued='--exclude --where --pool -l -o -J -F -p --port --socket' ;;
    'peermon ssh-config print') commands='' options='--via --name --ssh-port -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket --version -h --help' valued='--via --name --ssh-port --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --max-age --min --seed -p --port --socket' ;;
    'peermon ssh-config keys') commands='' options='--name --ssh-port -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket --version -h --help' valued='--name --ssh-port --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --max-age --min --seed -p --port --socket' ;;
    'peermon ssh-config forget') commands='' options='-c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket --version -h --help' valued='--policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --max-age --min --seed -p --port --socket' ;;
    'peermon connect') commands='' options='--new --ssh-port -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket --version -h --help' valued='--ssh-port --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --max-age --min --seed -p --port --socket' ;;
    'peermon mpigen') commands='' options='-n --num --n -i --info -v --verbose -I --ip --IP -s --slots -q --quantify -x --cpus --exact --format --print-include --no-pending --wait -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket --version -h --help' valued='-n --num --n -s --slots --format --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --max-age --min --seed -p --port --socket' ;;
    'peermon dns-update') commands='' options='--zone --name -n --num --n --ttl --server --key-file --local-key --family --only-network --hysteresis --timeout --dry-run --cron -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket --version -h --help' valued='--zone --name -n --num --n --ttl --server --key-file --family --only-network --hysteresis --timeout --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --max-age --min --seed -p --port --socket' ;;
    'peermon drain') commands='' options='-r --reason -l --list --until -p --port --socket --version -h --help' valued='-r --reason --until -p --port --socket' ;;
    'peermon undrain') commands='' options='-p --port --socket --version -h --help' valued='-p --port --socket' ;;
    'peermon net') commands='up status down add logs join leave' options='--version -h --help' valued='' ;;
    'peermon net up') commands='' options='-f --file -p --port -l --client-port --share --no-share --show-users --hide-users -u --user --ssh-arg -j --jobs --version -h --help' valued='-f --file -p --port -l --client-port --share -u --user --ssh-arg -j --jobs' ;;
    'peermon net status') commands='' options='-u --user --ssh-arg -j --jobs --version -h --help' valued='-u --user --ssh-arg -j --jobs' ;;
    'peermon net down') commands='' options='--purge -u --user --ssh-arg -j --jobs --version -h --help' valued='-u --user --ssh-arg -j --jobs' ;;
    'peermon net add') commands='' options='-u --user --ssh-arg -j --jobs --version -h --help' valued='-u --user --ssh-arg -j --jobs' ;;
    'peermon net logs') commands='' options='-n --num -u --user --ssh-arg -j --jobs --version -h --help' valued='-n --num -u --user --ssh-arg -j --jobs' ;;
    'peermon net join') commands='' options='-u --user --ssh-arg -j --jobs --version -h --help' valued='-u --user --ssh-arg -j --jobs' ;;
    'peermon net leave') commands='' options='--version -h --help' valued='' ;;
    'peermon settings') commands='get set list check' options='--version -h --help' valued='' ;;
    'peermon settings get') commands='' options='--or-default -u --user -f --file --version -h --help' valued='-f --file' ;;
    'peermon settings set') commands='' options='-u --user -f --file --version -h --help' valued='-f --file' ;;
    'peermon settings list') commands='' options='-u --user -f --file --version -h --help' valued='-f --file' ;;
    'peermon settings check') commands='' options='-u --user -f --file --version -h --help' valued='-f --file' ;;
    'peermon keygen') commands='' options='--check --version -h --help' valued='--check' ;;
    'peermon invite') commands='' options='--uses --expire --listen -p --port --socket --version -h --help' valued='--uses --expire --listen -p --port --socket' ;;
    'peermon join') commands='' options='--replace -u --user --version -h --help' valued='' ;;
    'peermon doctor') commands='' options='--json -u --user -p --port --socket --version -h --help' valued='-p --port --socket' ;;
    'peermon completions') commands='' options='--version -h --help' valued='' ;;
    'peermon upgrade-check') commands='' options='--json -p --port --socket --version -h --help' valued='-p --port --socket' ;;
    'peermon simulate') commands='' options='-n --interval --hours --loss --delay --kill --split --cut --churn --slow --seed --system --json --plot --version -h --help' valued='-n --interval --hours --loss --delay --kill --split --cut --churn --slow --seed --system --plot' ;;
    'peermon demo') commands='' options='--version -h --help' valued='' ;;
    esac
}

# _peermon_values PLACE: sets the candidates for an option or argument. `at` is the character that may precede one.
_peermon_values() {
    case $1 in
    'peermon dns-update --family') values='4 6 both' ;;
    'peermon query --policy' | 'peermon gpus --policy' | 'peermon ssh --policy' | 'peermon run --policy' | 'peermon workers --policy' | 'peermon ssh-config install --policy' | 'peermon ssh-config print --policy' | 'peermon ssh-config keys --policy' | 'peermon ssh-config forget --policy' | 'peermon connect --policy' | 'peermon mpigen --policy' | 'peermon dns-update --policy') values='balanced cpu mem random classic' ;;
    'peermon completions ARGUMENT1') values='bash zsh fish' ;;
    'peermon top --sort') values='best name load memory gpus users age' ;;
    'peermon mpigen -s' | 'peermon mpigen --slots') values='cores gpus' ;;
    'peermon daemon --log') values='error warn info debug' ;;
    'peermon settings get ARGUMENT1' | 'peermon settings set ARGUMENT1') values='gossip.port gossip.interval gossip.machines gossip.valid_ips gossip.key_file gossip.network gossip.max_datagram gossip.require_key gossip.authentic gossip.discovery host.collector host.name host.advertise host.interface host.cores host.memory host.labels host.console host.share_presence host.share_users host.share_programs host.max_gpus_per_user host.max_job_time host.min_job_nice host.kill_jobs_first sense.paths sense.disk_warning sense.gpu_idle_memory sense.gpu_idle_processes sense.gpu_integrated sense.checks history.hours history.people client.port client.tcp client.legacy_port client.socket choose.policy choose.cpu_delta choose.mem_delta choose.max_age choose.exclude ssh.program ssh.probe ssh.reuse ssh.always ssh.keep_environment ssh.keep_kerberos_ticket ssh.tries ssh.names ssh.sticky ssh.gpu_idle_timeout ssh.export mpigen.format dns.zone dns.name dns.count dns.ttl dns.server dns.key_file dns.hysteresis dns.min log sense.checks.sshd sense.checks.disk sense.checks.readonly sense.checks.gpu sense.checks.swap sense.checks.clock sense.checks.reboot' ;;
    'peermon top --view') values='hosts gpus jobs' ;;
    'peermon history --field') values='load memory gpus users' ;;
    'peermon query --fields') values='name address addresses port state age_seconds load1 pending cores load_per_core memory_available_bytes memory_total_bytes uptime_seconds collector labels version recent_load pressure_cpu_percent pressure_memory_percent pressure_io_percent users console gpus gpus_free gpu_memory_free_bytes gpu_model gpu_trouble gpu_list facts reboot_required throttled swap_used_bytes tmp_free_bytes free user_names drained drain_reason drained_by drained_seconds check failing physical_cores drained_until facts_text facts_error cpu_used_percent io_waiting_percent disk_read_bytes disk_write_bytes net_receive_bytes net_send_bytes consumers other_cpus other_memory_bytes processes_hidden cpu_model cpu_arch cpu_max_mhz disk_used_percent help' at=, ;;
    'peermon mpigen --format') values='openmpi mpich intel slurm pbs hosts deepspeed torchrun ray dask parallel' ;;
    'peermon simulate --system') values='peermon peermon1.1 paper swim scuttlebutt' at=, ;;
    'peermon jobs --state' | 'peermon logs --state' | 'peermon cancel --state' | 'peermon wait --state' | 'peermon rerun --state') values='running waiting stalled failed timeout lost cancelled done' at=, ;;
    'peermon rerun --script') values='saved current' ;;
    'peermon query --output') values='table names json csv nagios checkmk' ;;
    'peermon history ARGUMENT1' | 'peermon events ARGUMENT1' | 'peermon inventory --host' | 'peermon show ARGUMENT1' | 'peermon gpus ARGUMENT'* | 'peermon ssh --host' | 'peermon ssh -J' | 'peermon ssh-config prepare -J' | 'peermon drain ARGUMENT'* | 'peermon undrain ARGUMENT'* | 'peermon simulate -n') values=$(_peermon_hosts "${daemon[@]}") ;;
    'peermon query --exclude' | 'peermon gpus --exclude' | 'peermon ssh --exclude' | 'peermon run --exclude' | 'peermon jobs --host' | 'peermon rerun --exclude' | 'peermon workers --exclude' | 'peermon ssh-config install --exclude' | 'peermon ssh-config prepare --exclude' | 'peermon ssh-config print --exclude' | 'peermon ssh-config keys --exclude' | 'peermon ssh-config forget --exclude' | 'peermon connect --exclude' | 'peermon mpigen --exclude' | 'peermon dns-update --exclude') values=$(_peermon_hosts "${daemon[@]}") at=, ;;
    'peermon net up ARGUMENT'* | 'peermon net down ARGUMENT'* | 'peermon net add ARGUMENT'* | 'peermon net logs ARGUMENT1' | 'peermon net join ARGUMENT'*) values=$(_peermon_ssh_hosts) at=@ ;;
    'peermon daemon --interface') values=$(ls /sys/class/net) ;;
    'peermon query --gpu' | 'peermon top --gpu' | 'peermon gpus --gpu' | 'peermon ssh --gpu' | 'peermon run --gpu' | 'peermon rerun --gpu' | 'peermon workers --gpu' | 'peermon ssh-config install --gpu' | 'peermon ssh-config print --gpu' | 'peermon ssh-config keys --gpu' | 'peermon ssh-config forget --gpu' | 'peermon connect --gpu' | 'peermon mpigen --gpu' | 'peermon dns-update --gpu') values=$(_peermon_run query --words gpu "${daemon[@]}") ;;
    'peermon top --group') values=$(_peermon_run query --words label "${daemon[@]}") ;;
    'peermon query --pool' | 'peermon top --pool' | 'peermon gpus --pool' | 'peermon ssh --pool' | 'peermon run --pool' | 'peermon workers --pool' | 'peermon ssh-config install --pool' | 'peermon ssh-config prepare --pool' | 'peermon ssh-config print --pool' | 'peermon ssh-config keys --pool' | 'peermon ssh-config forget --pool' | 'peermon connect --pool' | 'peermon mpigen --pool' | 'peermon dns-update --pool') values=$(_peermon_run query --words pool "${daemon[@]}") ;;
    'peermon query --check' | 'peermon query --check-limit' | 'peermon query --where' | 'peermon top --where' | 'peermon gpus --where' | 'peermon ssh --where' | 'peermon run --where' | 'peermon workers --where' | 'peermon ssh-config install --where' | 'peermon ssh-config prepare --where' | 'peermon ssh-config print --where' | 'peermon ssh-config keys --where' | 'peermon ssh-config forget --where' | 'peermon connect --where' | 'peermon mpigen --where' | 'peermon dns-update --where' | 'peermon keygen --check') values=$(_peermon_run query --words where "${daemon[@]}") ;;
    'peermon query --sort') values=$(_peermon_run query --words where "${daemon[@]}") at=, ;;
    'peermon jobs ARGUMENT'*) values=$(_peermon_run jobs --words any "${daemon[@]}") ;;
    'peermon logs ARGUMENT'* | 'peermon wait ARGUMENT'* | 'peermon rerun ARGUMENT'*) values=$(_peermon_run jobs --words detached "${daemon[@]}") ;;
    'peermon cancel ARGUMENT'* | 'peermon limit ARGUMENT'*) values=$(_peermon_run jobs --words unfinished "${daemon[@]}") ;;
    'peermon ssh ARGUMENT1') [[ $word != *@* ]] || values=$(_peermon_run query --words pool) at=@ ;;
    'peermon ssh --' | 'peermon run ARGUMENT'* | 'peermon run --' | 'peermon workers ARGUMENT'* | 'peermon workers --') programs=yes ;;
    'peermon daemon -f' | 'peermon daemon --machines' | 'peermon daemon -i' | 'peermon daemon --valid-ips' | 'peermon daemon --key-file' | 'peermon daemon --proc-root' | 'peermon query --write' | 'peermon query --socket' | 'peermon top --socket' | 'peermon status --socket' | 'peermon serve --seats' | 'peermon serve --socket' | 'peermon history --socket' | 'peermon events --socket' | 'peermon inventory --socket' | 'peermon show --socket' | 'peermon gpus --socket' | 'peermon ssh --socket' | 'peermon ssh -F' | 'peermon ssh -E' | 'peermon run --log' | 'peermon run --chdir' | 'peermon run -F' | 'peermon run --socket' | 'peermon jobs --socket' | 'peermon logs --socket' | 'peermon cancel -F' | 'peermon cancel --socket' | 'peermon limit --socket' | 'peermon wait --socket' | 'peermon rerun --socket' | 'peermon workers --chdir' | 'peermon workers -F' | 'peermon workers --socket' | 'peermon ssh-config install --socket' | 'peermon ssh-config prepare -F' | 'peermon ssh-config prepare --socket' | 'peermon ssh-config print --socket' | 'peermon ssh-config keys --socket' | 'peermon ssh-config forget --socket' | 'peermon connect --socket' | 'peermon mpigen ARGUMENT1' | 'peermon mpigen --socket' | 'peermon dns-update --key-file' | 'peermon dns-update --local-key' | 'peermon dns-update --socket' | 'peermon drain --socket' | 'peermon undrain --socket' | 'peermon net up -f' | 'peermon net up --file' | 'peermon settings get -f' | 'peermon settings get --file' | 'peermon settings set -f' | 'peermon settings set --file' | 'peermon settings list -f' | 'peermon settings list --file' | 'peermon settings check -f' | 'peermon settings check --file' | 'peermon keygen ARGUMENT1' | 'peermon invite --socket' | 'peermon doctor --socket' | 'peermon upgrade-check --socket' | 'peermon simulate --plot') files=yes ;;
    esac
}

# Runs the peermon next to the program that was typed, or else the one in PATH.
_peermon_run() {
    local program=${COMP_WORDS[0]/#\~/$HOME}
    program=${program%/*}/peermon
    [[ -x $program ]] || program=peermon
    timeout 1 "$program" "$@" 2>/dev/null
}

# Prints the known hosts, or nothing if no daemon answers.
_peermon_hosts() {
    _peermon_run query --all --output names "$@"
}

_peermon_ssh_hosts() {
    _peermon_run net hosts
    _peermon_hosts
    compgen -A hostname
}

_peermon() {
    local command='peermon' words=() last=0 word i before='' kept='' option='' place='' daemon=()
    local commands='' options='' valued='' values='' files='' programs='' at='' arguments=0
    local redirection='^[0-9&]*[<>]+[|&]?$'
    # Rejoin the words that bash split at =, : and @. An @ after a space starts a new word.
    for ((i = 0; i <= COMP_CWORD; i++)); do
        word=${COMP_WORDS[i]}
        if ((i > 1)) && [[ $word == [=:]* || ($word == @* && ${COMP_LINE-} == *"${words[last]}@"*) ||
            (${words[last]} == *[=:@] && $word != -*) ]]; then
            words[last]+=$word
        else
            last=${#words[@]}
            words[last]=$word
        fi
    done
    _peermon_command "$command"
    for ((i = 1; i < last; i++)); do
        word=${words[i]}
        if [[ $option ]]; then
            case $option in -p | --port | --socket) daemon=("$option" "$word") ;; esac
            option=''
        elif [[ $word == -- ]]; then
            place=-- arguments=$((last - i - 1))
            break
        elif [[ $word == --port=* || $word == --socket=* ]]; then
            daemon=("$word")
        elif [[ $word == -* ]]; then
            [[ " $valued " != *" $word "* ]] || option=$word
        elif [[ " $commands " == *" $word "* ]]; then
            command+=" $word"
            _peermon_command "$command"
        else
            arguments=$((arguments + 1))
        fi
    done
    # Bash replaces only the text in the second argument, and keeps the part of the word before it.
    word=${2-${COMP_WORDS[COMP_CWORD]}}
    [[ $word != [=:]* ]] || word=''
    kept=${words[last]%"$word"}
    word=${words[last]}
    if [[ $word =~ $redirection ]]; then
        place='' files=yes word='' kept=''
    elif [[ ${words[last - 1]} =~ $redirection ]]; then
        place='' files=yes
    elif [[ $option ]]; then
        place=$option
    elif [[ $place == -- ]]; then
        files=yes
    elif [[ $word == --*=* ]]; then
        place=${word%%=*} before=${word%%=*}= word=${word#*=}
    elif [[ $word == -* ]]; then
        values=$options
    else
        place=ARGUMENT$((arguments + 1)) values=$commands
    fi
    _peermon_values "$command $place"
    if [[ $at && $word == *"$at"* ]]; then
        before+=${word%"$at"*}$at word=${word##*"$at"}
    fi
    COMPREPLY=()
    if [[ $programs ]]; then
        if ((arguments == 0)) && [[ $word != */* ]]; then
            mapfile -t COMPREPLY < <(compgen -c -- "$word" | sort -u)
            return
        fi
        files=yes
    fi
    # In an interactive shell, leave file names to readline, which also quotes them.
    if [[ $files ]] && compopt -o default 2>/dev/null; then
        return
    fi
    while IFS= read -r word; do
        word=$before$word
        COMPREPLY+=("${word#"$kept"}")
    done < <(if [[ $files ]]; then compgen -f -- "$word"; else compgen -W "$values" -- "$word"; fi)
}

complete -o nosort -F _peermon 'peermon' 2>/dev/null || complete -F _peermon 'peermon'
