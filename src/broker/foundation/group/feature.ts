/** The Raft group: membership, leader balancing, the durability mode and loss reports. */
import { defineFeature, type TableDeps } from '../api/feature.ts'
import { GroupMode } from '../metadata/group-mode.ts'
import { Losses } from '../metadata/losses.ts'
import { GroupServices, type GroupServicesDeps } from './group-services.ts'
import { groupHandlers } from './handlers.ts'
import { groupOperations } from './operations.ts'

export const groupFeature = defineFeature({
  directory: 'foundation/group',
  operations: groupOperations,
  tables({ applying }: TableDeps) {
    const losses = new Losses()
    return { losses, mode: new GroupMode(() => losses.account(applying().term)) }
  },
  services: (deps: GroupServicesDeps) => ({ group: deps.listen(new GroupServices(deps)) }),
  handlers: groupHandlers,
  status: ({ group }) => ({ unfitMembers: group.fitness.unfitMembers }),
  metrics: [
    {
      name: 'raftmq_durability_mode',
      type: 'gauge',
      help: 'Always 1. The labels `flush` and `replication` are the mode of the group, each `sync` or `async`',
      samples: ({ mode: { current } }) => (current === undefined ? [] : [{ labels: { ...current }, value: 1 }]),
    },
    {
      name: 'raftmq_member_unfit',
      type: 'gauge',
      help: '1 for each member that is unfit, with the cause. A node reports itself, and the leader also reports the others.',
      samples({ group, options }) {
        const unfit = group.fitness.unfitMembers.map(({ member, cause }) => ({ labels: { member, cause }, value: 1 }))
        return unfit.length > 0 ? unfit : [{ labels: { member: options.nodeId, cause: 'none' }, value: 0 }]
      },
    },
  ],
})
