import { keyMappingWarning } from '../../client/admin/topics/key-mapping.ts'
import type { Remainder } from '../../domain/contracts/drains.ts'
import { type Handlers, requireConfirmation } from './context.ts'

const remainderOf = ({ kind, name, count, remedy }: Remainder) => ({ kind, name, count, remedy: remedy ?? null })

const remapping = (change: 'lose' | 'regain', broker: string): string[] => [
  keyMappingWarning(`the topics that are not static ${change} their write queues on ${broker}`),
]

export const drainHandlers = {
  async getDrain({ broker }, { client }) {
    const { state, remains, notes } = await client.admin.drainStatus(broker)
    return { state, remains: remains.map(remainderOf), notes: [...notes] }
  },

  startDrain({ broker, confirm, ...options }, { client }) {
    requireConfirmation(remapping('lose', broker), confirm)
    return client.admin.drainBrokerGroup(broker, options)
  },

  async cancelDrain({ broker, confirm }, { client }) {
    requireConfirmation(remapping('regain', broker), confirm)
    await client.admin.undrainBrokerGroup(broker)
    return {}
  },

  async removeBroker({ broker, force }, { client }) {
    const { lost } = await client.admin.removeBrokerGroup(broker, { force })
    return { lost: lost.map(remainderOf) }
  },
} satisfies Partial<Handlers>
