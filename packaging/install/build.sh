# shellcheck shell=sh disable=SC2154
# Finds Rust and builds the executable. Sourced by install.sh.

# Sets $builder and $builder_home. Under sudo, the invoking user has the toolchain and should own the build files.
find_builder() {
    builder=
    builder_home=${HOME:-/}
    if [ "$(id -u)" = 0 ] && [ "${SUDO_USER:-root}" != root ] && has runuser; then
        home=$(entry passwd "$SUDO_USER" | awk -F: '{ print $6 }')
        [ -z "$home" ] || builder=$SUDO_USER builder_home=$home
    fi
}

# as_builder COMMAND...: runs COMMAND as the builder in the source directory.
as_builder() {
    if [ -n "$builder" ]; then
        (cd "$source_folder" && runuser -u "$builder" -- env HOME="$builder_home" PATH="$build_path" "$@")
    else
        (cd "$source_folder" && env PATH="$build_path" "$@")
    fi
}

# Sets $build_path, which only builds use: under sudo, root must not run programs from a user's directory.
find_rust() {
    build_path=$PATH
    if ! has cargo || ! is_recent_rust "$(rust_version)"; then
        # rustup's directory is not in sudo's PATH, nor in the user's until the next login.
        build_path="${CARGO_HOME:-$builder_home/.cargo}/bin:$PATH"
    fi
    where cargo >/dev/null && where rustc >/dev/null
}

# Prints the version of the rustc in $build_path, or nothing if it does not run.
rust_version() {
    as_builder rustc --version 2>/dev/null | sed -n 's/^rustc \([0-9][0-9.]*\).*/\1/p'
}

# is_recent_rust VERSION
is_recent_rust() {
    [ -n "$1" ] && echo "$1.$OLDEST_RUST" | awk -F. '{ exit !($1 > $4 || $1 == $4 && $2 >= $5) }'
}

# where PROGRAM: looks it up in $build_path, as the builder, whose home root may be unable to read.
where() {
    # shellcheck disable=SC2016 # The inner shell expands it.
    as_builder /bin/sh -c 'command -v "$1"' sh "$1"
}

require_rust() {
    # Without -y, rustup stops at a question if the distribution's Rust is installed.
    get_rust="run this, and then ./install.sh again: curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y"
    needed="Rust $OLDEST_RUST or newer is needed to build"
    find_rust || fail 1 "$needed (no cargo and rustc in PATH or ${CARGO_HOME:-$builder_home/.cargo}/bin)" "$get_rust"
    found=$(rust_version)
    [ -n "$found" ] || fail 1 "rustc does not run (tried $(where rustc) --version)" "rustup default stable, or $get_rust"
    if ! is_recent_rust "$found"; then
        ! where rustup >/dev/null || get_rust="rustup update stable && rustup default stable, then run ./install.sh again"
        fail 1 "$needed (found $found, $(where rustc))" "$get_rust"
    fi
    has cc || fail 1 "a C compiler is needed to link (no cc in PATH)" "apt-get install gcc libc6-dev, or your distribution's equivalent"
}

# Without Rust, fails if the existing build has another version than the source, as after `git pull`.
require_current_build() {
    source_version=$(awk -F '"' '/^version = / { print $2; exit }' "$source_folder/Cargo.toml" 2>/dev/null) || true
    # The path is relative, because the builder may be unable to enter the parent directories.
    built_version=$(as_builder target/release/peermon --version 2>/dev/null | awk '{ print $2; exit }')
    # Only root may be able to run the build. A later step explains one that nobody can run.
    if [ -z "$source_version" ] || [ -z "$built_version" ] || [ "$built_version" = "$source_version" ]; then
        return 0
    fi

    say "ignoring $built, whose version is $built_version instead of $source_version; PEERMON_BINARY overrides this check"
    require_rust
}

# Sets $built (the executable), $work (a temporary directory) and $stage (the staging root).
# shellcheck disable=SC2034
build() {
    find_builder
    [ ! -x "$source_folder/bin/peermon" ] || PEERMON_BINARY=${PEERMON_BINARY:-$source_folder/bin/peermon} # Release archive.
    built=${PEERMON_BINARY:-$source_folder/target/release/peermon}
    if [ -n "${PEERMON_BINARY:-}" ]; then
        if [ ! -f "$built" ] || [ ! -x "$built" ]; then
            fail 1 "no executable to install (tried PEERMON_BINARY=$built)" "unset PEERMON_BINARY to build one"
        fi
    elif [ -x "$built" ] && ! { find_rust && is_recent_rust "$(rust_version)"; }; then
        require_current_build
        say "Rust $OLDEST_RUST or newer not found; installing the existing build $built"
    else
        require_rust
        run_cargo
    fi
    work=$(mktemp -d) || fail 1 "cannot create a temporary directory (tried mktemp -d)" "check whether ${TMPDIR:-/tmp} is full or read-only"
    trap 'rm -rf "$work"' EXIT
    stage=$work/stage
}

run_cargo() {
    say "building peermon; the first build takes 5 to 10 minutes on two cores and needs 3 GiB of memory"
    as_builder cargo build --release --locked --bin peermon ||
        fail 1 "cargo build --release --locked failed (see above)" "to build offline, run cargo fetch --locked on a connected host and copy its CARGO_HOME"
    # Ask Cargo, because the environment or a configuration file can move the target directory.
    built=$(as_builder cargo metadata --format-version 1 --no-deps --locked |
        sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p')/release/peermon
    [ -x "$built" ] || fail 1 "the build produced no executable (tried $built)" "unset CARGO_BUILD_TARGET, and try again"
}
