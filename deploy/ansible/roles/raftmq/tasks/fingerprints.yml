# Servers reload certificates by themselves, so those restart nothing.
- name: Find the servers that need a restart
  ansible.builtin.set_fact:
    raftmq_fingerprints: >-
      {%- set result = {} -%}
      {%- for unit in raftmq_units -%}
        {%- set own = raftmq_checksums | dict2items | selectattr('key', 'in', [unit.key + '.properties', unit.key + '.env', 'cluster.secret']) -%}
        {%- set text = lookup('template', 'unit.service.j2', template_vars={'unit': unit}) -%}
        {%- set _ = result.update({unit.name: (text + own | map(attribute='value') | join) | hash('sha256')}) -%}
      {%- endfor -%}
      {{ result }}
