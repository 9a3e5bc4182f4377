# Rebuilds a lost or outdated directory of "raftmq init" from the files on the hosts, which it only reads:
#   ansible-playbook -i 10.0.0.1,10.0.0.2,10.0.0.3, deploy/ansible/recover.yml -e out=raftmq-config
# See docs/operations/deployment.md. If the files are not in /etc/raftmq, add -e raftmq_config_dir=DIRECTORY.

- name: Rebuild the directory
  hosts: all
  become: true
  any_errors_fatal: true
  gather_facts: false
  vars: { ansible_pipelining: true }
  tasks:
    - ansible.builtin.import_role: { name: raftmq, tasks_from: recover }
