# Removes the virtual IPs that no node advertises any more.

# A Java client refreshes its routes every 30 s, and a pull that it has sent to the old address is held for up to 20 s.
- name: Wait until stock clients have left the previous address
  ansible.builtin.wait_for: { timeout: 55 }
  delegate_to: localhost
  become: false
  run_once: true

# Routes do not move gRPC clients, which are configured with the address itself.
- name: Look for gRPC clients of the previous address
  ansible.builtin.shell: |
    {% for address in raftmq_previous_ips %}
    ss -tnH state established src '[{{ address }}]:{{ raftmq_grpc.virtual_port }}' | awk '{ print $4 }'
    {% endfor %}
  register: raftmq_grpc_clients
  changed_when: false

- vars:
    clients: "{{ ansible_play_hosts | map('extract', hostvars, ['raftmq_grpc_clients', 'stdout_lines']) | flatten }}"
  block:
    - name: Keep it for them
      ansible.builtin.debug:
        msg: >-
          {{ raftmq_previous_ips | join(', ') }} stays, because gRPC clients such as {{ clients[:5] | join(', ') }} use it. Give
          them the new endpoint, and run the playbook again.
      run_once: true
      when: clients | length > 0

    - when: clients | length == 0
      block:
        - name: Remove the previous address
          ansible.builtin.set_fact:
            raftmq_virtual_ips: "{{ raftmq_virtual_ips | rejectattr('address', 'in', raftmq_previous_ips) | list }}"

        - ansible.builtin.include_tasks: "{{ step }}"
          vars: { raftmq_retired_units: raftmq-keepalived.service raftmq-haproxy@* }
          loop: "{{ ['balancer.yml'] if raftmq_virtual_ip is defined else ['retire.yml', 'fingerprints.yml'] }}"
          loop_control: { loop_var: step }
