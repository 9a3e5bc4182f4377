# Changes nothing on the hosts.

- name: Check the operating system
  ansible.builtin.assert:
    that: [ansible_facts.system == 'Linux', ansible_facts.service_mgr == 'systemd', raftmq_cpu != '']
    fail_msg: >-
      RaftMQ needs Linux with systemd on x86_64 or aarch64, but this is {{ ansible_facts.system }} with
      {{ ansible_facts.service_mgr }} on {{ ansible_facts.architecture }}.
    quiet: true

# A host that is left out is neither compared nor changed in step with the others, so only one that is down may be.
- when: ansible_play_hosts_all | length < groups.raftmq | length
  run_once: true
  block:
    - name: Look for the hosts that --limit leaves out
      ansible.builtin.ping:
      loop: "{{ groups.raftmq | difference(ansible_play_hosts_all) }}"
      delegate_to: "{{ item }}"
      become: false
      register: raftmq_left_out
      ignore_unreachable: true
      ignore_errors: true

    - name: Check that they are down
      vars:
        running: "{{ raftmq_left_out.results | rejectattr('unreachable', 'defined') | map(attribute='item') | list }}"
      ansible.builtin.assert:
        that: running | length == 0
        fail_msg: --limit may leave out only hosts that are down, but not {{ running | join(', ') }}. Run the playbook without it.
        quiet: true

- name: Read the directory and the clock of this machine
  ansible.builtin.set_fact:
    raftmq_all_checksums: >-
      {%- set result = {} -%}
      {%- for host in groups.raftmq -%}
        {%- set paths = query('fileglob', raftmq_source + '/hosts/' + host + '/*') | sort -%}
        {%- set _ = result.update({host: dict(paths | map('basename') | zip(query('file', *paths, rstrip=false) | map('hash', 'sha256')))}) -%}
      {%- endfor -%}
      {{ result }}
    raftmq_before_seconds: "{{ lookup('pipe', 'date +%s') }}"
  run_once: true

- name: Inspect the host
  ansible.builtin.shell: "{{ lookup('template', 'inspect.sh.j2') }}"
  register: raftmq_inspection
  changed_when: false
  check_mode: false

- name: Read the result
  ansible.builtin.set_fact:
    raftmq_host: "{{ raftmq_inspection.stdout | from_yaml }}"
    raftmq_after_seconds: "{{ lookup('pipe', 'date +%s') }}"
    raftmq_checksums: "{{ raftmq_all_checksums[inventory_hostname] }}"
    raftmq_version: "{{ raftmq_all_checksums | to_json(sort_keys=true) | hash('sha256') }}"
    # By the name of the group.
    raftmq_stable_addresses: >-
      {%- set result = {} -%}
      {%- for unit in raftmq_units if 'group' in unit and unit.key + '.properties' in raftmq_all_checksums[inventory_hostname] -%}
        {%- for address in lookup('file', raftmq_host_dir + '/' + unit.key + '.properties') | regex_findall('(?m)^ *stableAddress *[=:] *([^ \r\n]+)') -%}
          {%- set _ = result.update({unit.key: address | replace(raftmq_backslash, '')}) -%}
        {%- endfor -%}
      {%- endfor -%}
      {{ result }}

# No variable skips this check.
- name: Check that the host belongs to this directory
  vars:
    reason: "{{ (lookup('template', 'identity.j2') or '') | trim }}"
  ansible.builtin.assert:
    that: reason == ''
    fail_msg: >-
      {{ reason }} No host was changed. Use the directory from which it was deployed, or rebuild that with recover.yml
      (docs/operations/deployment.md#recover-the-directory).
    quiet: true

- name: Collect the virtual IPs of all hosts
  ansible.builtin.set_fact:
    raftmq_router_ids: >-
      {%- set ids = {} -%}
      {%- for host in ansible_play_hosts -%}
        {%- for address, instance in hostvars[host].raftmq_host.virtual_ips.items() -%}
          {%- set _ = ids.update({address: instance.id}) -%}
        {%- endfor -%}
      {%- endfor -%}
      {{ ids }}
  run_once: true

- name: Check the host
  vars:
    problems: "{{ (lookup('template', 'problems.j2') or '').splitlines() | select }}"
  ansible.builtin.assert:
    that: problems | length == 0
    fail_msg: "{{ problems }}"
    quiet: true

- name: Bundle RaftMQ with its dependencies on this machine
  ansible.builtin.command:
    argv: "{{ ['node', role_path + '/files/bundle.mjs', raftmq_package, raftmq_cache] + architectures }}"
  vars:
    architectures: "{{ ansible_play_hosts | map('extract', hostvars, ['ansible_facts', 'architecture']) | unique }}"
  register: raftmq_bundles
  delegate_to: localhost
  become: false
  run_once: true
  changed_when: false
  check_mode: false

- name: Compare the host with its configuration
  ansible.builtin.set_fact:
    raftmq_bundle: "{{ (raftmq_bundles.stdout | from_json)[ansible_facts.architecture] }}"
    raftmq_node: "{{ raftmq_host.node or '/opt/raftmq/' + raftmq_node_archive + '/bin/node' }}"
    raftmq_was_running: "{{ raftmq_host.running }}"
    # Those that the host has stay beside a new one, until nothing uses them.
    raftmq_virtual_ips: >-
      {%- set instances = [] -%}
      {%- for address, subnet in raftmq_host.subnets | dictsort -%}
        {%- set preferred = (address | hash('sha256'))[:4] | int(base=16) % 255 + 1 -%}
        {%- set free = ([preferred] + range(1, 256) | list) | reject('in', raftmq_router_ids.values() | list) | first -%}
        {%- set id = raftmq_router_ids.get(address, free) -%}
        {%- set _ = instances.append(subnet | combine({'address': address, 'id': id, 'name': 'address_' ~ id}, raftmq_host.virtual_ips.get(address, {}))) -%}
      {%- endfor -%}
      {{ instances }}
    # A file that is missing on the host has not been applied, whatever the record says.
    raftmq_applied: >-
      {{ raftmq_host.applied | dict2items | selectattr('key', 'in', raftmq_host.files | list + raftmq_host.running) | items2dict }}

- name: Check that no change made on the host would be lost
  vars:
    conflicts: >-
      {%- set names = [] -%}
      {%- for name in raftmq_changed_files if name in raftmq_host.files and name is not search(raftmq_certificate_pattern) -%}
        {%- if raftmq_host.files[name] not in [raftmq_applied.get(name), raftmq_checksums[name]] -%}
          {%- set _ = names.append(name) -%}
        {%- endif -%}
      {%- endfor -%}
      {{ names }}
  ansible.builtin.assert:
    that: conflicts | length == 0 or raftmq_overwrite | bool
    fail_msg: >-
      {{ conflicts | join(', ') }} in {{ raftmq_config_dir }} has changes that were made on this host, by hand or through the
      CLI. Merge them into {{ raftmq_host_dir }}, and then pass -e raftmq_overwrite=true.
    quiet: true

# A running server would keep its previous certificate, and fail only at its next start.
- name: Check a new certificate on this machine
  ansible.builtin.command:
    argv: [node, "{{ role_path }}/files/handshake.mjs", "{{ raftmq_host_dir }}", "{{ inventory_hostname }}"]
  when: "'node.pem' in raftmq_checksums and raftmq_changed_files | select('search', raftmq_certificate_pattern) | list | length > 0"
  register: raftmq_handshake
  delegate_to: localhost
  become: false
  changed_when: false
  check_mode: false

- name: Check that clients would accept it
  ansible.builtin.assert:
    that: not raftmq_handshake.get('stdout')
    fail_msg: >-
      node.pem, node.key and ca.pem in {{ raftmq_host_dir }} are unusable: {{ raftmq_handshake.get('stdout') }}. Restore
      them, or run "raftmq cert renew" (docs/operations/tls.md).
    quiet: true

- name: Read the members of the running groups
  ansible.builtin.shell: "{{ raftmq_cli }} member list --json --broker {{ item.name | quote }}"
  loop: "{{ raftmq_groups }}"
  loop_control: { label: "{{ item.name }}" }
  when: >-
    'raftmq-broker@' + item.name in ansible_play_hosts | map('extract', hostvars, 'raftmq_was_running') | flatten
  register: raftmq_member_lists
  delegate_to: localhost
  become: false
  run_once: true
  changed_when: false
  check_mode: false
  # A group without a majority has no leader to ask, and starting its nodes is the repair.
  failed_when: false

# The balancers would drop such a member, and its host would take the virtual IP too. If the group cannot be asked, for
# whatever reason, the members in the files count.
- name: Check that the inventory has every voter
  vars:
    unlisted_hosts: >-
      {{ item.item.absent_hosts | default([]) if item.rc != 0 else
         (item.stdout | from_json).members | selectattr('role', 'eq', 'voter') | rejectattr('id', 'in', item.item.members | map(attribute='id') | list)
         | map(attribute='peerAddress') | map('regex_replace', raftmq_address_pattern, '\1') | list }}
  ansible.builtin.assert:
    that: unlisted_hosts | map('lower') | list in [[], [raftmq_replaced_host | default('') | lower]]
    fail_msg: >-
      {{ item.item.name }} has a voter on {{ unlisted_hosts | join(', ') }}, which is not in the inventory. Restore its files and
      run "raftmq init --update", or replace that machine with replace.yml, or remove it from the group (docs/operations/membership.md).
      {{ 'The group could not be asked, so this is according to dLegerPeers: ' + item.stderr if item.rc != 0 else '' }}
    quiet: true
  loop: "{{ raftmq_member_lists.results | selectattr('rc', 'defined') | list }}"
  loop_control: { label: "{{ item.item.name }}" }
  run_once: true

- ansible.builtin.import_tasks: fingerprints.yml

- name: Show the plan
  ansible.builtin.debug:
    msg:
      release: "{{ raftmq_release | basename }}"
      install: "{{ raftmq_changed_files }}"
      start: "{{ raftmq_stale_units | map(attribute='name') | reject('in', raftmq_was_running) }}"
      restart: "{{ raftmq_stale_units | map(attribute='name') | select('in', raftmq_was_running) }}"
      virtual_ips_to_remove: "{{ raftmq_previous_ips }}"
