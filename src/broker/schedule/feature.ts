/** Delay levels, timers and the checks of pending transactions. All have pending messages that retention must rewrite. */
import { type BasicDeps, defineFeature } from '../api/feature.ts'
import { DelayOffsets } from './delay-offsets.ts'
import { ScheduleServices, type ScheduleServicesDeps } from './schedule-services.ts'
import { TimerRemovals } from './timer-removals.ts'

export const scheduleFeature = defineFeature({
  featureLevel: 1,
  tables: ({ timerIndex }: { readonly timerIndex: ConstructorParameters<typeof TimerRemovals>[0] }) => ({
    delayOffsets: new DelayOffsets(),
    timerRemovals: new TimerRemovals(timerIndex),
  }),
  services(deps: BasicDeps & ScheduleServicesDeps) {
    const schedule = deps.listen(new ScheduleServices(deps))
    const { levels: delayLevels, scheduled: scheduledMessages, timers, transactions } = schedule
    return { schedule, delayLevels, scheduledMessages, timers, transactions }
  },
})
