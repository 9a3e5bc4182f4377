# Starts or restarts "units" with their new release and configuration, and records them as applied only once they are ready.

- name: Install the systemd units
  raftmq_files:
    files: >-
      {%- set files = [] -%}
      {%- for unit in units -%}
        {%- set content = lookup('template', 'unit.service.j2', template_vars={'unit': unit}) | b64encode -%}
        {%- set _ = files.append({'path': '/etc/systemd/system/' + unit.name + '.service', 'content': content}) -%}
      {%- endfor -%}
      {{ files }}

- name: Start {{ units | map(attribute='name') | join(', ') }}
  ansible.builtin.shell: "{{ lookup('template', 'launch.sh.j2') }}"

- name: Note that the servers are ready
  ansible.builtin.set_fact:
    raftmq_applied: >-
      {{ raftmq_applied | combine(raftmq_fingerprints | dict2items | selectattr('key', 'in', units | map(attribute='name') | list) | items2dict) }}

- name: Save that on the host
  raftmq_files:
    files: [{ path: "{{ raftmq_applied_path }}", content: "{{ raftmq_applied | to_json | b64encode }}", mode: "0600" }]
