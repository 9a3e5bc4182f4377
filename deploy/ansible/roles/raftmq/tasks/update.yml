- ansible.builtin.include_tasks: healthy.yml
  vars: { raftmq_excepted_host: "{{ inventory_hostname }}" }
  when: (raftmq_changed_files + raftmq_stale_units) | length > 0 and not raftmq_allow_degraded | bool

# No balancer can reach a group before one of its nodes has the port of the health check, so that node cannot wait.
- name: Check that a new stable address answers, before a node advertises it
  ansible.builtin.wait_for:
    host: "{{ address | regex_replace(raftmq_address_pattern, '\\1') }}"
    port: "{{ address | regex_replace(raftmq_address_pattern, '\\2') }}"
    timeout: 60
    msg: >-
      The stable address {{ address }} does not answer, so this host was not switched to it. Configure the load balancer or
      allow VRRP (docs/operations/failover.md), and run the playbook again.
  vars:
    address: "{{ raftmq_stable_addresses[item.key] }}"
    first_host: "{{ groups.raftmq | select('in', item.group.members | map(attribute='host') | list) | first }}"
  loop: "{{ raftmq_stale_units | selectattr('key', 'in', raftmq_stable_addresses) | list }}"
  loop_control: { label: "{{ item.key }}" }
  when:
    - address not in raftmq_host.stable_addresses and not raftmq_allow_degraded | bool
    - (item.port + 3) | string in raftmq_host.ports or inventory_hostname != first_host
  delegate_to: localhost
  become: false

- ansible.builtin.include_tasks: files.yml
  vars: { names: "{{ raftmq_changed_files }}" }
  when: raftmq_changed_files | length > 0

- ansible.builtin.include_tasks: restart.yml
  loop: "{{ raftmq_stale_units }}"
  loop_control: { loop_var: server, label: "{{ server.name }}" }
