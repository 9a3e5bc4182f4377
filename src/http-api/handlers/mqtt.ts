import { Usage } from '../../client/admin/access/usage.ts'
import { clientErrors } from '../../client/core/errors.ts'
import { mqttContracts } from '../../domain/contracts/mqtt.ts'
import { consoleError } from '../core/errors.ts'
import type { Handlers } from './context.ts'

export const mqttHandlers = {
  async listMqttSessions(query, { client: { connection } }) {
    const failures: unknown[] = []
    // Only one broker group holds the sessions, so the others may be down.
    const pages = (await connection.brokers()).map(async (group) => {
      try {
        const page = await connection.call(group, mqttContracts.listMqttSessions, query)
        if (page !== undefined) return { broker: group.brokerName, ...page }
      } catch (error) {
        failures.push(error)
      }
      throw new Error('not the holder')
    })
    const { broker, sessions, total, connected } = await Promise.any(pages).catch(() =>
      Promise.reject(
        failures[0] ??
          clientErrors.create(
            'CLIENT_NO_LEADER',
            'the broker group that holds the MQTT sessions is down, or they are moving',
          ),
      ),
    )
    return { items: sessions.map((session) => ({ broker, ...session })), total, connected }
  },

  async endMqttSession({ broker, key }, { client }) {
    const { deleted, failures } = await new Usage(client.connection).delete('mqttSessions', [key], { broker })
    if (failures[0] !== undefined) throw clientErrors.create('CLIENT_REJECTED', failures[0].reason)
    if (deleted === 0) throw consoleError('CONSOLE_NOT_FOUND', `${broker} has no MQTT session ${JSON.stringify(key)}`)
  },
} satisfies Partial<Handlers>
