# Starting a server that is down cannot make a group less available, so all hosts do that at once.

- name: Find the servers that are not running
  ansible.builtin.set_fact:
    raftmq_stopped: "{{ raftmq_units | rejectattr('name', 'in', raftmq_was_running) }}"

# The files of running servers, and those that they share, wait for the rolling update.
- ansible.builtin.include_tasks: files.yml
  vars:
    own: "{{ raftmq_stopped | map(attribute='key') | product(['.properties', '.env']) | map('join') }}"
    names: >-
      {{ raftmq_changed_files | reject('in', raftmq_host.files | reject('in', own) | list if raftmq_was_running else []) }}
  when: raftmq_stopped | length > 0

# A group that has a running node already exists, so a node that is new to it must join instead of founding another.
- name: Find the nodes that are not yet voters
  ansible.builtin.set_fact:
    raftmq_joining: >-
      {%- set joining = [] -%}
      {%- for result in raftmq_member_lists.results if result.get('rc') == 0 -%}
        {%- set live = (result.stdout | from_json).members -%}
        {%- set voters = live | selectattr('role', 'eq', 'voter') -%}
        {%- for member in result.item.members if member.host == inventory_hostname and member.id not in voters | map(attribute='id') -%}
          {%- set unlisted = voters | rejectattr('id', 'in', result.item.members | map(attribute='id') | list) -%}
          {%- set _ = joining.append({'group': result.item.name, 'member': member, 'unlisted': unlisted}) -%}
        {%- endfor -%}
      {%- endfor -%}
      {{ joining }}

- name: Add them as learners
  ansible.builtin.shell: >-
    {{ raftmq_cli }} member add --broker {{ item.group | quote }} --id {{ item.member.id }} --address {{ item.member.peer_address | quote }}
  loop: "{{ raftmq_joining }}"
  loop_control: { label: "{{ item.group }}" }
  delegate_to: localhost
  become: false
  throttle: 1

- ansible.builtin.include_tasks: launch.yml
  vars: { units: "{{ raftmq_stopped }}" }
  when: raftmq_stopped | length > 0

- name: Make them voters
  ansible.builtin.shell: >-
    {{ raftmq_cli }} member {{ 'replace --yes --id ' + item.unlisted[0].id | quote + ' --with' if item.unlisted else 'promote --id' }}
    {{ item.member.id }} --broker {{ item.group | quote }} --timeout {{ raftmq_ready_timeout_seconds | int }}
  loop: "{{ raftmq_joining }}"
  loop_control: { label: "{{ item.group }}" }
  delegate_to: localhost
  become: false
  throttle: 1
