/** The MQTT operations. Those that change sessions go to the services of the current term. */
import { forEachPaced } from '../../../lib/pacing.ts'
import type { Leading } from '../../foundation/tasks/terms.ts'
import { listSessions } from './listing.ts'
import type { MqttServices, MqttServicesDeps } from './mqtt-services.ts'
import type { MqttHandlers } from './operations.ts'

/** The cost of authorizing a filter, in the units of `pace`. */
const FILTER_UNITS = 5

export function mqttHandlers(deps: MqttServicesDeps, leader: Leading<MqttServices>): MqttHandlers {
  const { queue, rules, leadership, placements, clock } = deps
  return {
    ...queue.handlers,
    mqttConnect: (request, context) => leader.require().connect(request, context),
    mqttUpdate: (request, context, done) => leader.require().update(request, context, done),
    mqttDisconnect: (request) => leader.require().disconnect(request),
    mqttPoll: (request, context) => leader.require().poll(request, context),

    async listMqttSessions(request) {
      await leadership.readBarrier()
      if (!placements.allows('mqtt', 'read')) return undefined
      return placements.reading('mqtt', () => listSessions(deps, rules, request))
    },

    async mqttAuthorize({ filters }, context) {
      let isAllowed = true
      await forEachPaced(
        clock,
        filters,
        (filter) => {
          isAllowed &&= rules.maySubscribe(context, filter)
        },
        FILTER_UNITS,
      )
      return isAllowed
    },
  }
}
