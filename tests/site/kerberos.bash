# shellcheck shell=bash disable=SC2154 # run sets $state
# Adds a KDC and a sec=krb5 export to fs. Accounts from new_user do not use them.

use_kerberos() {
    local guest
    [ ! -e "$state/kerberos" ] || return 0
    on_guests "printf '%s\n' [libdefaults] 'default_realm = SITE.TEST' 'forwardable = true' 'renew_lifetime = 7d' \
        'dns_canonicalize_hostname = false' 'dns_lookup_kdc = false' 'clockskew = 20' \
        [realms] 'SITE.TEST = {' 'kdc = fs' 'max_renewable_life = 7d' '}' >/etc/krb5.conf"
    on fs '[ -e /var/lib/krb5kdc/principal ] || kdb5_util create -s -P secret >/dev/null; systemctl start krb5-kdc'
    for guest in "${GUESTS[@]}"; do
        printf '%s\n' {'addprinc -randkey',"ktadd -k /root/$guest.keytab"}" "{host,nfs}"/$guest" |
            on fs "kadmin.local >/dev/null 2>&1; cat /root/$guest.keytab" >"$state/keytab"
        on "$guest" 'umask 077; cat >/etc/krb5.keytab; modprobe rpcsec_gss_krb5' <"$state/keytab"
    done
    on fs "mkdir -p /export/kerberos /etc/exports.d
        echo '/export/kerberos 10.77.0.0/24(rw,sync,no_subtree_check,sec=krb5)' >/etc/exports.d/kerberos.exports
        sed -i '/General/a Local-Realms = SITE.TEST' /etc/idmapd.conf
        systemctl restart rpc-svcgssd
        exportfs -r"
    on_hosts "printf '%s yes\n' GSSAPIAuthentication KerberosAuthentication >/etc/ssh/sshd_config.d/kerberos.conf
        systemctl restart ssh rpc-gssd sssd-kcm.socket"
    printf '#!/bin/sh\necho secret\n' | install /dev/stdin "$state/askpass"
    touch "$state/kerberos"
}

# new_kerberos_user VARIABLE LIFETIME RENEWABLE-LIFETIME: like new_user, but with a password, no key and a sec=krb5 home.
new_kerberos_user() {
    new_user "$1" sec=krb5
    on_hosts "sed -i 's|/export/home/${!1}\$|/export/kerberos/${!1}|' /etc/auto.home"
    on fs "cd /export/kerberos; mkdir -m 700 ${!1} ${!1}/.ssh
        echo 'GSSAPIDelegateCredentials yes' >${!1}/.ssh/config
        chown -R ${!1}: ${!1}
        kadmin.local addprinc -pw secret -maxlife $2 -maxrenewlife $3 ${!1}"
}

# with_password USER GUEST SCRIPT: like `as`. sshd gets a ticket for the login, and destroys it at the logout.
with_password() {
    SSH_ASKPASS=$state/askpass SSH_ASKPASS_REQUIRE=force timeout --foreground "$PATIENCE" \
        ssh -F "$state/ssh_config" -o BatchMode=no -o PreferredAuthentications=password -l "$1" "$2" "set -e; $3"
}

# occupy_gpu2: reserves its GPU until release_gpu2. Jobs can wait for the same moment: the file $released then exists on gpu2.
occupy_gpu2() {
    new_user occupant
    released=/tmp/released-$occupant
    as "$occupant" gpu2 "peermon run --detach --no-wait --exclude gpu1 --gpu 1 -- sh -c 'until [ -e $released ]; do sleep 5; done'"
}

release_gpu2() { on gpu2 "touch $released"; }
