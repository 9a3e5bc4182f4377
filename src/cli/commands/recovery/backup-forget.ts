import type { Command } from 'commander'
import type { BrokerGroup } from '../../../client/core/topic-route.ts'
import { storeNameOf } from '../../../object-store/location.ts'
import { forgetStore, knownStores } from '../../../tools/backup/known-stores.ts'
import { brokerOption } from '../../support/broker-option.ts'
import {
  clientCommand,
  type ClientFlags,
  type ClientIo,
  reportChange,
  withConnection,
} from '../../support/client-io.ts'
import { confirm, confirming } from '../../support/confirm.ts'

const command = 'backup forget'

export function addForgetCommand(parent: Command, io: ClientIo): void {
  confirming(clientCommand(parent, 'forget <store>', 'tell broker groups that their backups in a store are gone'))
    .addOption(brokerOption())
    .action((url: string, flags: ClientFlags & { readonly broker?: string }) =>
      withConnection(flags, io, async (connection) => {
        const store = storeNameOf(url)
        const groups: BrokerGroup[] = []
        for (const group of await connection.brokersOf({ broker: flags.broker })) {
          if ((await knownStores(connection, group)).has(store)) groups.push(group)
        }
        if (groups.length === 0) throw new Error(`no broker group has recorded backups in ${store}`)
        const brokers = groups.map(({ brokerName }) => brokerName)
        const plan = brokers.map((broker) => `${broker} would stop keeping tiered objects for the backups in ${store}`)
        if (!(await confirm(io, flags, { command, preview: async () => ({ plan, store, brokers }) }))) return
        for (const group of groups) await forgetStore(connection, group, store)
        await reportChange(io, flags, `${brokers.join(', ')} forgot the backups in ${store}`, {
          command,
          store,
          brokers,
        })
      }),
    )
}
