/**
 * Delay levels, timers and the checks of pending transactions. All have pending messages that retention must rewrite.
 */
import { SystemTopic } from '../../../message/topic-name.ts'
import { type BasicDeps, defineFeature } from '../../foundation/api/feature.ts'
import type { LogHolds } from '../../foundation/maintenance/log-holds.ts'
import { delayQueueId, highestLevel } from './delay-levels.ts'
import { DelayOffsets } from './delay-offsets.ts'
import { ScheduleServices, type ScheduleServicesDeps } from './schedule-services.ts'
import { TimerRemovals } from './timer-removals.ts'
import { PendingBudgets, type PendingBudgetsDeps } from './pending-budgets.ts'

type ScheduleDeps = BasicDeps &
  ScheduleServicesDeps &
  Omit<PendingBudgetsDeps, 'delayLevels'> & {
    readonly logHolds: Pick<LogHolds, 'addRewritten'>
  }

export const scheduleFeature = defineFeature({
  directory: 'messaging/schedule',
  tables: ({ timerIndex }: { readonly timerIndex: ConstructorParameters<typeof TimerRemovals>[0] }) => ({
    delayOffsets: new DelayOffsets(),
    timerRemovals: new TimerRemovals(timerIndex),
  }),
  services(deps: ScheduleDeps) {
    const schedule = deps.listen(new ScheduleServices(deps))
    deps.logHolds.addRewritten(schedule)
    const { levels: delayLevels, scheduled: scheduledMessages, timers, transactions } = schedule
    const pendingBudgets = deps.listen(new PendingBudgets({ ...deps, delayLevels }))
    return { schedule, delayLevels, scheduledMessages, timers, transactions, pendingBudgets }
  },
  runtimeInfo: ({ schedule: { orphanedTransactions } }) =>
    orphanedTransactions === undefined ? {} : { orphanedTransactions: JSON.stringify(orphanedTransactions) },
  async remains({ store, delayOffsets, delayLevels, timers, halfMessages }) {
    let delayed = 0
    for (let level = highestLevel(delayLevels, store); level >= 1; level--) {
      const { min, max } = store.queueBounds(SystemTopic.schedule, delayQueueId(level)) ?? { min: 0, max: 0 }
      delayed += Math.max(0, max - Math.max(min, delayOffsets.get(level)))
    }
    const end = store.queueBounds(SystemTopic.transactionHalf, 0)?.max ?? 0
    let open = 0
    for (let at = halfMessages.next(0, end); at !== undefined; at = halfMessages.next(at + 1, end)) open++
    return [
      { kind: 'open transactions', name: 'half messages', count: open },
      { kind: 'scheduled messages', name: 'delay levels', count: delayed },
      { kind: 'scheduled messages', name: 'timers', count: await timers.count() },
    ]
  },
})
