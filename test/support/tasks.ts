import type { TaskDeps } from '../../src/broker/foundation/tasks/task.ts'
import { Tasks } from '../../src/broker/foundation/tasks/tasks.ts'
import { type Log, silentLog } from '../../src/lib/log.ts'
import { Terms } from '../../src/broker/foundation/tasks/terms.ts'
import type { Proposals } from '../../src/broker/foundation/common/ports.ts'
import { fakeDeps } from './fake-deps.ts'

/**
 * A runner for a service under test. By default the node leads. A failed assertion or a bug in a task fails the test
 * run.
 */
export function testTasks(deps: {
  readonly clock: TaskDeps['clock']
  readonly leadership?: { readonly isReady: boolean; readonly term?: number }
  readonly log?: Log
}): Tasks {
  const { clock, leadership = { isReady: true }, log = silentLog } = deps
  return new Tasks(
    fakeDeps({
      clock,
      leadership: {
        get isReady() {
          return leadership.isReady
        },
        get term() {
          return leadership.term ?? 1
        },
      },
      log: {
        ...log,
        error(fields, message) {
          throw new Error(`${message}: ${JSON.stringify(fields)}`)
        },
      },
      fatal(error) {
        throw error
      },
    }),
  )
}

/** Like `testTasks`, with terms whose commands go to `proposals`. Closing the tasks stops the service. */
export function testTerms(
  deps: Pick<TaskDeps, 'clock' | 'leadership'> & { readonly log?: Log },
  proposals: Proposals,
): { readonly tasks: Tasks; readonly terms: Terms } {
  const tasks = testTasks(deps)
  return { tasks, terms: new Terms({ ...deps, proposals, tasks }) }
}
