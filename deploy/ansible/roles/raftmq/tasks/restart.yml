# Restarts "server". A leader hands over by itself when it stops, but unless it advertises a stable address,
# stock clients keep sending to it until their next route refresh.

- name: Move the leadership away first
  when: "'group' in server and server.group.members | length > 1 and not raftmq_allow_degraded | bool"
  block:
    - name: Transfer the leadership
      ansible.builtin.shell: >-
        {{ raftmq_cli }} member transfer-leader --broker {{ server.group.name | quote }}
        --to-node {{ (server.group.members | rejectattr('host', 'eq', inventory_hostname) | first).id }}
      when: >-
        (raftmq_status.stdout | from_json).nodes | selectattr('broker', 'eq', server.group.name)
        | selectattr('role', 'eq', 'leader') | selectattr('id', 'eq', server.member.id) | list | length > 0
      register: raftmq_transfer
      until: raftmq_transfer.rc == 0
      retries: 3
      delay: 2
      delegate_to: localhost
      become: false

    # The routes follow the running leader, which lacks an address that this run adds. Its open port for health checks
    # shows that it was started with the files that the host had.
    - name: Wait until stock clients have refreshed their routes
      ansible.builtin.wait_for: { timeout: 32 }
      when:
        - raftmq_transfer is changed
        - not (server.group.has_stable_address and raftmq_host.stable_addresses and (server.port + 3) | string in raftmq_host.ports)

# The check before this host is out of date after that wait, or after the node of another group has restarted.
- ansible.builtin.include_tasks: healthy.yml
  vars: { raftmq_excepted_host: "{{ inventory_hostname }}" }
  when: "'group' in server and not raftmq_allow_degraded | bool and (raftmq_transfer is changed or raftmq_groups | length > 1)"

- ansible.builtin.include_tasks: launch.yml
  vars: { units: ["{{ server }}"] }

# Otherwise all name servers could be without routes at once.
- name: Wait until the name server knows the leaders again
  ansible.builtin.shell: "{{ raftmq_cli }} status --json -n {{ ('[%s]:9876' if ':' in inventory_hostname else '%s:9876') | format(inventory_hostname) | quote }}"
  register: raftmq_routes
  until: >-
    raftmq_routes.stdout.startswith('{') and raftmq_groups | map(attribute='name')
    | difference((raftmq_routes.stdout | from_json).nodes | selectattr('role', 'eq', 'leader') | map(attribute='broker') | list) | length == 0
  retries: 30
  delay: 2
  when: server.key == 'namesrv' and not raftmq_allow_degraded | bool
  delegate_to: localhost
  become: false
  changed_when: false
  failed_when: not raftmq_routes.stdout.startswith('{')
