# Installs the configuration files in "names".

- name: Install the configuration
  raftmq_files:
    files: >-
      {%- set files = [] -%}
      {%- for name in names -%}
        {%- set content = lookup('file', raftmq_host_dir + '/' + name, rstrip=false) | b64encode -%}
        {%- set _ = files.append({'path': raftmq_config_dir + '/' + name, 'content': content, 'owner': 'raftmq', 'mode': '0600'}) -%}
      {%- endfor -%}
      {{ files + [{'path': raftmq_applied_path, 'content': applied | to_json | b64encode, 'mode': '0600'}] }}
  vars: &installed
    applied: "{{ raftmq_applied | combine(raftmq_checksums | dict2items | selectattr('key', 'in', names) | items2dict) }}"

- name: Note that it has been applied
  ansible.builtin.set_fact: { raftmq_applied: "{{ applied }}" }
  vars: *installed
