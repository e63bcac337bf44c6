# Path on the control node to a .deb or a release archive (.tar.gz). packaging/build creates both.
peermon_file: ""
# Seed hosts. Use the same three reliable hosts everywhere.
peermon_machines: []
# The cluster key, as printed by `peermon keygen`; keep it in Ansible Vault. If empty, each host generates its own key
# and cannot communicate with the others.
peermon_key: ""
# Settings for peermon.toml, such as {host.collector: true, host.labels: [rack=7]}. Other settings keep their values.
peermon_settings: {}
