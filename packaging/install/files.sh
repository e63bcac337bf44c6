# shellcheck shell=sh disable=SC2154
# Installs files and tracks them in a manifest. Sourced by install.sh.
#
# Files are staged under $stage, and those that differ are then replaced atomically. Each is added to the manifest
# first, so an interrupted installation can be resumed or uninstalled.

# lay MODE DIRECTORY FILE...: stages files.
lay() {
    mode=$1
    folder=$stage$2
    shift 2
    mkdir -p "$folder"
    install -m "$mode" "$@" "$folder"
}

# Stages the files common to per-user and system-wide installations.
lay_out_files() {
    error=$(mkdir -p "$stage$binaries" 2>&1 && install -m 755 "$built" "$stage$peermon" 2>&1) ||
        fail 1 "cannot stage the files in ${TMPDIR:-/tmp} (${error##*: })" "free some space there, or put 'env TMPDIR=/var/tmp' before ./install.sh"
    # Append a zip archive, unless already present, so that PeerMon 1.1's `python smarterSSH -ips` keeps working.
    old_call=$source_folder/packaging/python/old-call.zip
    tail -c "$(wc -c <"$old_call")" "$built" | cmp -s - "$old_call" || cat "$old_call" >>"$stage$peermon"
    ln -sf peermon "$stage$binaries/smarterSSH"
    ln -sf peermon "$stage$binaries/autoMPIgen"
    lay 644 "$data/man/man1" "$source_folder"/packaging/man/*.1
    lay 644 "$data/bash-completion/completions" "$source_folder"/completions/*.bash
    lay 644 "$data/fish/vendor_completions.d" "$source_folder"/completions/*.fish
    lay 644 "$data/zsh/site-functions" "$source_folder"/completions/_*
    lay 755 "$data/peermon/examples" "$source_folder/packaging/python/client_template.py"
}

# lay_out_python DIRECTORY: stages the Python client library.
lay_out_python() {
    if [ -z "$destdir" ] && [ -e "$1/peermonlib" ] && ! is_ours "$1/peermonlib/__init__.py"; then
        say "keeping $1/peermonlib, which was installed by another tool such as pip"
    elif [ -n "$1" ]; then
        lay 644 "$1/peermonlib" "$source_folder"/packaging/python/peermonlib/*.*
        # Lets the library find the executable without PATH.
        printf '%s\n' "$peermon" >"$stage$1/peermonlib/program"
    fi
}

# python_folder EXPRESSION: prints a site directory, or nothing without Python 3.8 or later. Runs in / so that root does
# not import modules from the current directory.
python_folder() {
    (cd / && /usr/bin/python3 -B -c "import site, sys; sys.version_info < (3, 8) or print($1)" 2>/dev/null) || true
}

is_ours() {
    grep -qxF -e "$1" "$manifest" 2>/dev/null
}

# Lists the staged files in $work/files, directories in $work/folders and new directories in $work/made. Fails if a file
# would overwrite one that is not in the manifest.
list_files() {
    (cd "$stage" && find . ! -type d) | sed 's/^\.//' | sort >"$work/files"
    (cd "$stage" && find . -type d) | sed 's/^\.//; /^$/d; s|$|/|' >"$work/folders"
    # Uninstalling keeps directories that already existed, except peermon's own.
    while IFS= read -r folder; do
        [ -d "$folder" ] && [ "$folder" != "$data/peermon/" ] || printf '%s\n' "$folder"
    done <"$work/folders" >"$work/made"
    while IFS= read -r file; do
        if { [ -e "$file" ] || [ -L "$file" ]; } && ! is_ours "$file"; then
            fail 1 "$file exists and was not installed by this script" "move it aside, then run ./install.sh again"
        fi
    done <"$work/files"
}

# Call before any change that requires a restart. The marker stays until the daemon has restarted.
changing() {
    [ -z "$unfinished" ] || [ ! -d "${unfinished%/*}" ] || : >"$unfinished"
}

# put SOURCE FILE: replaces FILE atomically if it differs.
put() {
    # Compare type, mode and size, then the content or link target.
    if [ "$(stat -c '%f %s' "$1")" = "$(stat -c '%f %s' "$2" 2>/dev/null)" ] &&
        if [ -L "$1" ]; then [ "$(readlink "$1")" = "$(readlink "$2")" ]; else cmp -s "$1" "$2"; fi; then
        return
    fi
    changing
    new=$2.peermon-new
    if ! { mkdir -p "$(dirname "$2")" && rm -f "$new" && cp -pP "$1" "$new" && mv -f "$new" "$2"; }; then
        rm -f "$new"
        fail 1 "cannot write $2" "check whether the disk is full or read-only (df $(dirname "$2")), then run ./install.sh again"
    fi
}

# Adds the staged files and new directories to the manifest.
begin_manifest() {
    { cat "$manifest" 2>/dev/null || true; } | sort -u - "$work/files" "$work/made" >"$work/manifest"
    mkdir -p "$(dirname "$manifest")" || fail 1 "cannot create $(dirname "$manifest")" "check whether the disk is full or read-only"
    put "$work/manifest" "$manifest"
}

# Other hosts that share the directory may still run the old executable, and NFS would take a deleted one from under them.
# shellcheck disable=SC2034 # print_next_steps reads the variable.
keep_replaced_program() {
    is_program_replaced=no
    [ -f "$peermon" ] && ! cmp -s "$stage$peermon" "$peermon" || return 0
    is_program_replaced=yes
    # find fails in a working directory that it cannot enter, such as an NFS home under root_squash.
    (cd / && find "$binaries/" -maxdepth 1 -name '.peermon.replaced.*' -ctime +30 -exec rm -f {} +)
    ln -f "$peermon" "$binaries/.peermon.replaced.$(stat -c %i "$peermon")" ||
        say "cannot keep the old executable; jobs that use it on other hosts may end"
}

# Installs the staged files and removes obsolete ones from earlier versions.
put_files() {
    while IFS= read -r file; do
        put "$stage$file" "$file"
    done <"$work/files"
    grep -vxF -f "$work/files" -f "$work/folders" "$work/manifest" >"$work/outdated" || return 0
    remove_files "$work/outdated"
    grep -vxF -f "$work/outdated" "$work/manifest" >"$work/current"
    put "$work/current" "$manifest"
}

# remove_files LIST: also removes Python bytecode and empty directories. The manifest is the last file removed.
remove_files() {
    folders=$(sed -n 's|/$||p' "$1" | sort -r)
    while IFS= read -r file; do
        case $file in
        */) continue ;;
        */peermonlib/*.py) rm -rf "${file%/*}/__pycache__" ;;
        esac
        rm -f "$file"
    done <"$1"
    [ "$1" != "$manifest" ] || rm -f "$1"
    # Deepest first. Directories that are not empty stay.
    printf '%s\n' "$folders" | while IFS= read -r folder; do rmdir "$folder" 2>/dev/null || true; done
}
