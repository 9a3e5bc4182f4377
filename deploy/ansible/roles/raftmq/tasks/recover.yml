- name: Find the directory
  ansible.builtin.set_fact:
    raftmq_directory: "{{ [lookup('env', 'PWD'), out | default('') | expanduser] | path_join }}"
    raftmq_ssh_user: "{{ ansible_user | default('') }}"

- name: Check the arguments
  ansible.builtin.assert:
    that: [out is defined, raftmq_directory is not exists, not ansible_check_mode]
    fail_msg: Pass -e out=DIRECTORY, without --check. The directory must not exist yet.
    quiet: true
  run_once: true

- name: Read the files of the host
  ansible.builtin.shell: |
    set -e
    cd {{ raftmq_config_dir | default('/etc/raftmq') | quote }}
    for name in *; do [ -L "$name" ] || [ ! -f "$name" ] || echo "$name/$(base64 -w 0 <"$name")"; done
  register: raftmq_fetched
  changed_when: false
  failed_when: false
  no_log: true

- name: Read its version of the directory
  ansible.builtin.shell: cat {{ raftmq_version_path }} 2>/dev/null || true
  register: raftmq_fetched_version
  changed_when: false

- name: Check that it has a configuration
  ansible.builtin.assert:
    that: raftmq_fetched.rc == 0 and raftmq_fetched.stdout_lines | select('match', 'cluster.secret/') | list | length > 0
    fail_msg: >-
      {{ raftmq_config_dir | default('/etc/raftmq') }} has no cluster.secret. Name only the hosts of the cluster, and another
      directory with -e raftmq_config_dir=DIRECTORY.
    quiet: true

- name: Write the directory on this machine
  delegate_to: localhost
  become: false
  run_once: true
  block:
    - name: Create it
      ansible.builtin.file: { path: "{{ raftmq_directory }}", state: directory, mode: "0700" }

    - name: Copy the files
      raftmq_files:
        files: >-
          {%- set files = [] -%}
          {%- for host in ansible_play_hosts -%}
            {%- for line in hostvars[host].raftmq_fetched.stdout_lines -%}
              {%- set name, content = line.split('/', 1) -%}
              {%- set _ = files.append({'path': [raftmq_directory, 'hosts', host, name] | join('/'), 'content': content, 'mode': '0600'}) -%}
            {%- endfor -%}
          {%- endfor -%}
          {%- set versions = ansible_play_hosts | map('extract', hostvars, ['raftmq_fetched_version', 'stdout_lines']) | flatten | unique -%}
          {{ files + [{'path': raftmq_history_path, 'content': (versions + ['']) | join(raftmq_newline) | b64encode, 'mode': '0600'}] }}

    - name: Write the inventory and the administrator's files
      ansible.builtin.command:
        argv: >-
          {{ ['node', raftmq_root + '/bin/raftmq.js', 'init', '--recover', '--out', raftmq_directory]
             + (['--ssh-user', raftmq_ssh_user] if raftmq_ssh_user else []) }}
      register: raftmq_recovery

    - name: Show the next steps
      ansible.builtin.debug: { msg: "{{ raftmq_recovery.stdout_lines }}" }
