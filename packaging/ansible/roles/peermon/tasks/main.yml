# Installs the service, the seed list, the cluster key and settings. The daemon is not restarted unless something changed.
- name: Validate peermon_file
  ansible.builtin.assert:
    that: peermon_file is search('\.(deb|tar\.gz)$')
    fail_msg: "peermon_file must be a .deb or .tar.gz; create one with packaging/build deb or packaging/build archive"

- name: Validate peermon_machines
  ansible.builtin.assert:
    that: peermon_machines is not string or peermon_machines | length == 0
    fail_msg: "peermon_machines must be a list; in an INI inventory, write peermon_machines=\"['server']\""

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

- name: Configure the cluster key
  when: peermon_key | length > 0
  block:
    - name: Install the cluster key
      ansible.builtin.copy:
        content: "{{ peermon_key }}"
        dest: /etc/peermon/gossip.key
        owner: root
        group: peermon
        mode: "0640"
        validate: "{{ __peermon_program }} keygen --check %s"
      no_log: true
      register: peermon_key_copy
      notify: reload peermon
  rescue:
    # no_log also hides the reason.
    - name: Report why the key was not installed
      ansible.builtin.fail:
        msg: "peermon_key was not installed: {{ peermon_key_copy.stderr | default(peermon_key_copy.msg) }}"

# If any value is invalid, the previous file is restored.
- name: Change the settings
  when: peermon_settings | length > 0
  ansible.builtin.shell:
    cmd: |
      set -e
      file=/etc/peermon/peermon.toml
      previous=$(mktemp)
      cp -p $file "$previous"
      trap '[ $? = 0 ] || cp -p "$previous" $file; rm "$previous"' EXIT

      {% for name, value in peermon_settings.items() %}
      {% set text = value if value is string else value | to_json %}
      {{ __peermon_program }} settings set --file $file -- {{ name | quote }} {{ '' if value is none else text | quote }}
      {% endfor %}

      {{ __peermon_program }} daemon --check >&2
      [ "$(cat $file)" = "$(cat "$previous")" ] || echo changed
  register: peermon_edit
  changed_when: peermon_edit.stdout == 'changed'

# Ansible forgets its pending handlers when a run fails, so an earlier run may have left such files too.
- name: Check the files that the daemon has yet to load
  when: peermon_machines | length > 0 or peermon_key | length > 0 or peermon_settings | length > 0
  ansible.builtin.shell:
    chdir: /etc/peermon
    cmd: |
      set -e
      files="{{ 'machines.txt' if peermon_machines else '' }}
          {{ 'gossip.key' if peermon_key else '' }}
          {{ 'peermon.toml' if peermon_settings else '' }}"
      if [ -e {{ __peermon_stamp }} ]; then
          files=$(find -L $files -newer {{ __peermon_stamp }})
      fi
      echo "$files"
      [ -z "$files" ] || {{ __peermon_program }} daemon --check >&2
  register: peermon_pending
  changed_when: peermon_pending.stdout | length > 0
  notify: reload peermon

- name: Restart the daemon with its new settings
  when: peermon_edit is changed or 'peermon.toml' in peermon_pending.stdout | default('')
  ansible.builtin.service:
    name: peermon
    state: restarted

- name: Reload the daemon before the rest of the play
  ansible.builtin.meta: flush_handlers

- name: Record that the daemon has loaded its files
  when: peermon_pending is changed
  ansible.builtin.file:
    path: "{{ __peermon_stamp }}"
    state: touch
    mode: "0644"
