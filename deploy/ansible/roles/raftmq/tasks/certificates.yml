- ansible.builtin.include_tasks: "{{ step }}"
  vars:
    names: "{{ raftmq_changed_files | select('search', raftmq_certificate_pattern) | list }}"
    raftmq_excepted_host: "{{ inventory_hostname }}"
  loop: "{{ ([] if raftmq_allow_degraded | bool else ['healthy.yml']) + ['files.yml'] if names else [] }}"
  loop_control: { loop_var: step }
