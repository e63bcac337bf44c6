# shellcheck shell=bash
# Logins use a key, so a klist that does not work causes a warning, but stops no job.
start_ada_network 1

# warns CACHE TEXT
warns() {
    KRB5CCNAME=$1 exits 0 "$2" on 2 timeout 200 peermon run --detach -- true >id
    ends_with 0 "$(<id)"
    eventually has_no 'hold runner'
}

# replace_klist COMMAND
replace_klist() { printf '#!/bin/sh\n%s\n' "$1" >/tmp/klist; }

for cache in FILE:/tmp/missing DIR:/tmp/missing/caches /dev/null; do
    warns $cache ''
    same "$(<"$LAB_DIR/stderr.log")" ''
done
warns API:ada 'Unknown credential cache type'
warns FILE:/etc/passwd 'klist cannot read the cache'

install /dev/null /tmp/klist
on 2 mount --bind /tmp/klist /usr/bin/klist
replace_klist 'echo "Jan  1 10:00:00 2030  Jan  1 20:00:00 2030  krbtgt/LAB.TEST@LAB.TEST"'
warns FILE:/tmp/cache "Heimdal's; install MIT Kerberos"

# A missing interpreter gives the same error as a missing program.
echo '#!/missing' >/tmp/klist
warns FILE:/tmp/cache 'klist was not found; install MIT Kerberos'

replace_klist 'exec sleep 999'
warns KCM: 'klist timed out'
KRB5CCNAME=KCM: on 2 timeout 200 peermon jobs | grep "$(<id)"
eventually has_no 'sleep 999'
