- name: Run raftmq doctor
  ansible.builtin.shell: "{{ raftmq_cli }} doctor --json"
  register: raftmq_doctor
  delegate_to: localhost
  become: false
  changed_when: false
  failed_when: not raftmq_doctor.stdout.startswith('{')

# They include each setting whose value in effect differs from the files, which a restart does not change.
- name: Show its findings
  ansible.builtin.debug:
    msg: >-
      {{ (raftmq_doctor.stdout | from_json).checks | map(attribute='findings') | flatten | rejectattr('severity', 'eq', 'skipped')
         | list or 'none' }}
