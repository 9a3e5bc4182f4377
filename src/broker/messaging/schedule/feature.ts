/**
 * Delay levels, timers and the checks of pending transactions. All have pending messages that retention must rewrite.
 */
import { defineFeature } from '../../foundation/api/feature.ts'
import { DelayOffsets } from './delay-offsets.ts'
import { ScheduleServices } from './schedule-services.ts'
import { TimerRemovals } from './timer-removals.ts'
import { PendingBudgets } from './pending-budgets.ts'
import { ScheduleCounts, type ScheduleCountsDeps } from './schedule-counts.ts'

type ScheduleDeps = Omit<ScheduleCountsDeps, 'delayLevels' | 'timers'>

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
    const scheduleCounts = new ScheduleCounts({ ...deps, delayLevels, timers })
    return { schedule, delayLevels, scheduledMessages, timers, transactions, pendingBudgets, scheduleCounts }
  },
  status: ({ schedule: { orphanedTransactions } }) => ({ orphanedTransactions }),
  remains: async ({ scheduleCounts, timers }) => [
    { kind: 'open transactions', name: 'half messages', count: scheduleCounts.transactions },
    { kind: 'scheduled messages', name: 'delay levels', count: scheduleCounts.delayed },
    { kind: 'scheduled messages', name: 'timers', count: await timers.count() },
  ],
  metrics: [
    {
      name: 'raftmq_undecided_transactions',
      type: 'gauge',
      help: 'On the leader: half messages that are neither committed nor rolled back',
      samples: ({ leadership, scheduleCounts }) => (leadership.isReady ? [{ value: scheduleCounts.transactions }] : []),
    },
    {
      name: 'raftmq_scheduled_messages',
      type: 'gauge',
      help: 'On the leader: messages that wait for their time, by `type`: `delay_level`, which includes retries, or `timer`. Timers are counted periodically, up to about a million',
      samples({ leadership, scheduleCounts }) {
        if (!leadership.isReady) return []
        const counts = Object.entries({ delay_level: scheduleCounts.delayed, timer: scheduleCounts.recentTimers() })
        return counts.flatMap(([type, value]) => (value === undefined ? [] : { labels: { type }, value }))
      },
    },
  ],
})
