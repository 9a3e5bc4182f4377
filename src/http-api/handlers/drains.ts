import { keyMappingWarning } from '../../client/admin/topics/key-mapping.ts'
import { type Handlers, requireConfirmation } from './context.ts'

const remapping = (change: 'lose' | 'regain', broker: string): string[] => [
  keyMappingWarning(`the topics that are not static ${change} their write queues on ${broker}`),
]

export const drainHandlers = {
  getDrain: ({ broker }, { client }) => client.admin.drainStatus(broker),

  startDrain({ broker, confirm, ...options }, { client }) {
    requireConfirmation(remapping('lose', broker), confirm)
    return client.admin.drainBrokerGroup(broker, options)
  },

  async cancelDrain({ broker, confirm }, { client }) {
    requireConfirmation(remapping('regain', broker), confirm)
    await client.admin.undrainBrokerGroup(broker)
  },

  removeBroker: ({ broker, force }, { client }) => client.admin.removeBrokerGroup(broker, { force }),
} satisfies Partial<Handlers>
