# shellcheck shell=bash
# Extends detached.bash with a KDC on host 1. The sshds accept only GSSAPI, and each host has its own /dev/shm.

# start_kerberos_network GPUS...
start_kerberos_network() {
    local host
    cat >/tmp/krb5.conf <<END
[libdefaults]
default_realm = LAB.TEST
default_keytab_name = $LAB_DIR/keytab
dns_canonicalize_hostname = false
dns_lookup_kdc = false
qualify_shortname = ""
forwardable = true
clockskew = 2
[realms]
LAB.TEST = {
    kdc = $NET.1
    database_name = $LAB_DIR/principals
    key_stash_file = $LAB_DIR/stash
    max_renewable_life = 7d
}
[logging]
default = FILE:$LAB_DIR/kdc.log
END
    mount --bind /tmp/krb5.conf /etc/krb5.conf
    export KRB5_KDC_PROFILE=/etc/krb5.conf KRB5RCACHEDIR=/tmp
    SSHD+=(-o GSSAPIAuthentication=yes -o GSSAPIStrictAcceptorCheck=no -o AuthenticationMethods=gssapi-with-mic)
    start_ada_network "$@"
    kdb5_util create -s -P secret >/dev/null
    {
        printf 'addprinc -pw secret %s\n' ada ada/other
        for host in $(seq 3 $(($# + 2))); do
            printf '%s\n' {'addprinc -randkey',ktadd}" host/node$host"
        done
    } | kadmin.local &>"$LAB_DIR/kadmin.log"
    krb5kdc
    for host in $(seq $(($# + 2))); do on "$host" mount -t tmpfs tmpfs /dev/shm; done
    printf '%s\n' 'GSSAPIAuthentication yes' 'GSSAPIDelegateCredentials yes' >>"$ADA/.ssh/config"
}

# get_ticket KINIT_ARGUMENT...
get_ticket() { as_ada kinit "$@" <<<secret >/dev/null; }

# log_in KINIT_ARGUMENT...: like sshd, it gives each login a new cache.
log_in() {
    export KRB5CCNAME=FILE:/tmp/login_$((++LOGIN_COUNT))
    get_ticket "$@"
}
LOGIN_COUNT=0

log_out() {
    as_ada kdestroy
    unset KRB5CCNAME
}

# copies HOST: the paths of the tickets that peermon keeps there.
copies() { on "$1" find /dev/shm -name tkt; }

has_no_copies() { [ -z "$(copies 2 && copies 3 && find /tmp -maxdepth 1 -name 'krb5cc_*_peermon_*')" ]; }

# has_valid_copy HOST
has_valid_copy() { on "$1" as_ada klist -s "$(copies "$1")"; }

not() { ! "$@"; }

# occupy_gpu: submits a job that runs until the file `finish` exists, and waits until its connection has ended.
occupy_gpu() {
    log_in_for_each_job
    rm -f finish
    FIRST=$(submit --gpu 1 -- sh -c './job; klist -s')
    eventually has_started "$FIRST"
    eventually has_no 'hold runner|sshd.*: ada'
}
