import type { Remainder } from '../../client/admin/brokers/drain.ts'
import type { Handlers } from './context.ts'

const remainderOf = ({ kind, name, count, remedy }: Remainder) => ({ kind, name, count, remedy: remedy ?? null })

export const drainHandlers = {
  async getDrain({ broker }, { client }) {
    const { state, remains, notes } = await client.admin.drainStatus(broker)
    return { state, remains: remains.map(remainderOf), notes: [...notes] }
  },

  startDrain: ({ broker, ...options }, { client }) => client.admin.drainBrokerGroup(broker, options),

  async cancelDrain({ broker }, { client }) {
    await client.admin.undrainBrokerGroup(broker)
    return {}
  },

  async removeBroker({ broker, force }, { client }) {
    const { lost } = await client.admin.removeBrokerGroup(broker, { force })
    return { lost: lost.map(remainderOf) }
  },
} satisfies Partial<Handlers>
