/** The runner of background tasks with its metrics, and the terms of a leader. */
import { type BasicDeps, defineFeature } from '../api/feature.ts'
import type { TaskDeps } from './task.ts'
import { Tasks } from './tasks.ts'
import { Terms } from './terms.ts'

export const taskFeature = defineFeature({
  directory: 'foundation/tasks',
  services(deps: BasicDeps & TaskDeps) {
    const tasks = new Tasks(deps)
    return { tasks, terms: deps.listen(new Terms({ ...deps, tasks })) }
  },
  metrics: [
    {
      name: 'raftmq_task_failing',
      type: 'gauge',
      help: '1 if a background task has failed for 30 seconds without a success, or has hit a bug in its last attempt',
      samples({ tasks }) {
        const failing = new Set(tasks.failing().map(({ task }) => task))
        return tasks.names.map((task) => ({ labels: { task }, value: Number(failing.has(task)) }))
      },
    },
    {
      name: 'raftmq_task_bugs_total',
      type: 'counter',
      help: 'Attempts of background tasks that failed because of a bug',
      samples: ({ tasks }) => [{ value: tasks.bugCount }],
    },
  ],
})
