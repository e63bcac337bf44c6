# Installs the service, the seed list and the cluster key. The daemon is not restarted unless something changed.
- name: Validate peermon_file
  ansible.builtin.assert:
    that: peermon_file is search('\.(deb|tar\.gz)$')
    fail_msg: "peermon_file must be a .deb or .tar.gz; create one with packaging/build deb or packaging/build archive"

- name: Install from a Debian package
  when: peermon_file is search('\.deb$')
  block:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ peermon_file }}"
        dest: /var/cache/peermon.deb
        mode: "0644"
    - name: Install the package
      ansible.builtin.apt:
        deb: /var/cache/peermon.deb

- name: Install from an archive
  when: peermon_file is search('\.tar\.gz$')
  block:
    - name: Unpack the archive
      ansible.builtin.unarchive:
        src: "{{ peermon_file }}"
        dest: /usr/local/src
      register: peermon_unpacked
    # Always runs, so that an interrupted installation is completed.
    - name: Run the installer
      ansible.builtin.command: "/usr/local/src/{{ peermon_file | basename | regex_replace('\\.tar\\.gz$', '') }}/install.sh"
      changed_when: peermon_unpacked is changed

- name: Configure the seed hosts
  when: peermon_machines | length > 0
  ansible.builtin.copy:
    content: "{{ peermon_machines | join('\n') }}\n"
    dest: /etc/peermon/machines.txt
    mode: "0644"
  notify: reload peermon

- name: Install the cluster key
  when: peermon_key | length > 0
  ansible.builtin.copy:
    content: "{{ peermon_key }}"
    dest: /etc/peermon/gossip.key
    owner: root
    group: peermon
    mode: "0640"
  no_log: true
  notify: reload peermon
