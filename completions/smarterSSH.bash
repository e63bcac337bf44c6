# Bash completion for smarterSSH, generated from the parser's definitions by tests/it/repository/completion_files.rs.

# _smarterSSH_command COMMAND: sets its subcommands, its options, and the options that take a value.
_smarterSSH_command() {
    case $1 in
    'smarterSSH') commands='' options='-i --info -n --num --n -v --verbose -I --ip --IP --print --no-probe --no-pending --wait --sticky --host --back --recent --gpu-uuid -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket -l -o -L -R -D -J -F -E -A -X -Y -t -T -N -f -C -4 -6 --ssh-arg --version -h --help' valued='-n --num --n --host --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --max-age --min --seed -p --port --socket -l -o -L -R -D -J -F -E --ssh-arg' ;;
    esac
}

# _smarterSSH_values PLACE: sets the candidates for an option or argument. `at` is the character that may precede one.
_smarterSSH_values() {
    case $1 in
    'smarterSSH --policy') values='balanced cpu mem random classic' ;;
    'smarterSSH --host' | 'smarterSSH -J') values=$(_smarterSSH_hosts "${daemon[@]}") ;;
    'smarterSSH --exclude') values=$(_smarterSSH_hosts "${daemon[@]}") at=, ;;
    'smarterSSH --gpu') values=$(_smarterSSH_run query --words gpu "${daemon[@]}") ;;
    'smarterSSH --pool') values=$(_smarterSSH_run query --words pool "${daemon[@]}") ;;
    'smarterSSH --where') values=$(_smarterSSH_run query --words where "${daemon[@]}") ;;
    'smarterSSH ARGUMENT1') [[ $word != *@* ]] || values=$(_smarterSSH_run query --words pool) at=@ ;;
    'smarterSSH --') programs=yes ;;
    'smarterSSH --socket' | 'smarterSSH -F' | 'smarterSSH -E') files=yes ;;
    esac
}

# Runs the peermon next to the program that was typed, or else the one in PATH.
_smarterSSH_run() {
    local program=${COMP_WORDS[0]/#\~/$HOME}
    program=${program%/*}/peermon
    [[ -x $program ]] || program=peermon
    timeout 1 "$program" "$@" 2>/dev/null
}

# Prints the known hosts, or nothing if no daemon answers.
_smarterSSH_hosts() {
    _smarterSSH_run query --all --output names "$@"
}

_smarterSSH_ssh_hosts() {
    _smarterSSH_run net hosts
    _smarterSSH_hosts
    compgen -A hostname
}

_smarterSSH() {
    local command='smarterSSH' words=() last=0 word i before='' kept='' option='' place='' daemon=()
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
    _smarterSSH_command "$command"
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
            _smarterSSH_command "$command"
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
    _smarterSSH_values "$command $place"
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

complete -o nosort -F _smarterSSH 'smarterSSH' 2>/dev/null || complete -F _smarterSSH 'smarterSSH'
