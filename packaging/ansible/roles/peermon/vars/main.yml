# Some distributions omit /usr/local/bin from sudo's PATH.
__peermon_program: "{{ '/usr' if peermon_file.endswith('.deb') else '/usr/local' }}/bin/peermon"
# Its modification time is when the role last made the daemon load its configuration.
__peermon_stamp: /var/cache/peermon.loaded
