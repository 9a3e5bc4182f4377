- name: Install the CLI
  raftmq_files:
    files: [{ path: /usr/local/bin/raftmq, content: "{{ script | b64encode }}", mode: "0755" }]
  vars:
    script: |
      #!/bin/sh
      exec {{ raftmq_node | quote }} {{ raftmq_release }}/.bin/raftmq "$@"

- name: Remove the releases before the previous one
  ansible.builtin.shell: |
    ls -1t | grep -vxF {{ raftmq_release | basename | quote }} | tail -n +2 | while read -r name; do
      grep -qsF "releases/$name/" /etc/systemd/system/raftmq-*.service || { rm -r -- "$name" && echo "$name"; }
    done
  args: { chdir: /opt/raftmq/releases }
  register: raftmq_removal
  changed_when: raftmq_removal.stdout != ''

- name: Check the cluster from this machine
  run_once: true
  block:
    - ansible.builtin.import_tasks: healthy.yml
      vars: { raftmq_excepted_host: "" }

    - name: Wait for the virtual IP
      ansible.builtin.wait_for:
        host: "{{ raftmq_virtual_ip }}"
        port: "{{ item + 6 }}"
        timeout: 60
        msg: >-
          The virtual IP {{ raftmq_virtual_ip }} does not answer on port {{ item + 6 }}. Open that port, and read
          "journalctl -u raftmq-keepalived" on the hosts. Most cloud networks need --load-balancer instead.
      loop: "{{ raftmq_groups | map(attribute='port') | list + ([raftmq_grpc.port] if raftmq_has_proxy else []) }}"
      when: raftmq_virtual_ip is defined
      delegate_to: localhost
      become: false

- name: Count the hosts that have the virtual IP
  ansible.builtin.command: ip -o address show to {{ raftmq_virtual_ip }}
  register: raftmq_holding
  changed_when: false
  when: raftmq_virtual_ip is defined

- name: Check that only one has it
  vars:
    holders: "{{ ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars, ['raftmq_holding', 'stdout'])) | selectattr(1) | map('first') }}"
  ansible.builtin.assert:
    that: holders | length <= 1
    fail_msg: "{{ holders | join(' and ') }} all have {{ raftmq_virtual_ip }}. Allow VRRP (IP protocol 112) between the hosts."
    quiet: true
  run_once: true
  when: raftmq_virtual_ip is defined

- ansible.builtin.include_tasks: remove-addresses.yml
  when: raftmq_previous_ips | length > 0 and ansible_play_hosts | length == groups.raftmq | length
