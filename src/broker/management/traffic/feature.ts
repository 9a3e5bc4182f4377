/** The rates and lags that the console lists and charts. */
import { admitListing, workMeter } from '../../../lib/pacing.ts'
import { dlqTopic } from '../../../message/topic-name.ts'
import { defineFeature } from '../../foundation/api/feature.ts'
import { onGroup, onSubscription, onTopic } from '../../foundation/api/permissions.ts'
import type { Foundation } from '../../foundation/foundation.ts'
import { consumedTopics, lagsOf, messagesIn, queueCountOf } from '../admin/group-lags.ts'
import { QUEUE_UNITS } from '../admin/listing.ts'
import { trafficOperations } from './operations.ts'
import { TrafficHistory } from './traffic-history.ts'

export interface TrafficDeps extends Foundation {
  readonly trafficHistory: TrafficHistory
}

/** The topics and queues that one summary of groups examines. */
const SUMMARY_COST_MAX = 50_000
/** For each topic of a history. */
const HISTORY_UNITS = 200

const toView = (group: string, names: readonly string[]) =>
  names.flatMap((topic) => onSubscription({ topic, group }, 'Get'))

export const trafficFeature = defineFeature({
  directory: 'management/traffic',
  operations: trafficOperations,
  services: (deps: Foundation) => ({
    trafficHistory: deps.listen(new TrafficHistory(deps)),
  }),
  handlers(deps: TrafficDeps) {
    const { trafficHistory, authorizer, topics, clients, progress, store, leadership, clock } = deps
    const { getTrafficHistory, summarizeGroups, summarizeTopics } = trafficOperations
    const topicsOf = (group: string, listed: readonly string[]): string[] =>
      listed.length > 0 ? [...new Set(listed)] : consumedTopics(deps, group)
    const retained = (topic: string): number => messagesIn(store, topic, progress.spans(topic))

    return {
      getTrafficHistory({ group, topics: listed }, context) {
        const names = group === undefined ? [...new Set(listed)] : topicsOf(group, listed)
        if (group !== undefined) {
          authorizer.require(getTrafficHistory, context, [...onGroup(group, 'Get'), ...toView(group, names)])
        }
        const served = names.filter((topic) => queueCountOf(deps, [topic]) > 0)
        return admitListing(clock, served.length * HISTORY_UNITS, () => trafficHistory.history(served, group))
      },

      async summarizeGroups({ groups }, context) {
        await leadership.readBarrier()
        return admitListing(clock, groups.length * QUEUE_UNITS * 20, async () => {
          const spend = workMeter(clock)
          const rows = []
          let budget = SUMMARY_COST_MAX
          for (const { group, topics: listed } of groups) {
            await spend(QUEUE_UNITS)
            if (!authorizer.allows(summarizeGroups, context, onGroup(group, 'Get'))) continue
            const names = topicsOf(group, listed)
            const cost = names.length + queueCountOf(deps, names)
            await spend(names.length)
            if (
              cost > budget ||
              (names.length > 0 && !authorizer.allows(summarizeGroups, context, toView(group, names)))
            ) {
              continue
            }
            budget -= cost
            const maySeeDead = authorizer.allows(summarizeGroups, context, onTopic(dlqTopic(group), 'Get'))
            rows.push({
              group,
              clients: clients.clientIds(group).length,
              deadLetters: maySeeDead ? retained(dlqTopic(group)) : undefined,
              lags: await lagsOf(deps, group, names, spend),
            })
          }
          return rows
        })
      },

      async summarizeTopics({ topics: listed }, context) {
        await leadership.readBarrier()
        return admitListing(clock, queueCountOf(deps, listed) * QUEUE_UNITS, async () => {
          const spend = workMeter(clock)
          const rows = []
          for (const topic of new Set(listed)) {
            await spend(QUEUE_UNITS)
            const config = topics.get(topic)
            if (config === undefined || !authorizer.allows(summarizeTopics, context, onTopic(topic, 'Get'))) continue
            let queues = 0
            let messages = 0
            let lastMs = 0
            for (let queueId = 0; queueId < Math.max(config.writeQueueNums, config.readQueueNums); queueId++) {
              await spend(QUEUE_UNITS)
              if (deps.isQueueClosed(topic, queueId)) continue
              const { min, max } = store.queue(topic, queueId)
              queues++
              messages += store.queue(topic, queueId).count()
              if (max > min) {
                lastMs = Math.max(lastMs, (await store.timeOfQueueOffset(topic, queueId, max - 1, true)) ?? 0)
              }
            }
            rows.push({
              topic,
              queues,
              messages,
              lastMs: lastMs || undefined,
              ...(await trafficHistory.rates(topic, spend)),
            })
          }
          return rows
        })
      },
    }
  },
})
