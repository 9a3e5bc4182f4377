import { succeeded } from '../../client/core/broker-client.ts'
import { RequestCode } from '../../remoting/codes.ts'
import type { ChaosController, ChaosState } from '../api/chaos.ts'
import { consoleError, isDenied } from '../core/errors.ts'
import type { Context, Handlers } from './context.ts'

export function chaosHandlers(controller: ChaosController | undefined) {
  function engine(): ChaosController {
    if (controller !== undefined) return controller
    throw consoleError('CONSOLE_NOT_FOUND', 'the chaos panel exists only under raftmq up')
  }

  async function run({ client }: Context, action: (chaos: ChaosController) => Promise<void>): Promise<ChaosState> {
    const chaos = engine()
    // Faults bypass the brokers, so a logged-in user must prove the Update permission with a request that does nothing.
    if (client.user !== undefined) {
      const { connection } = client
      const addresses = (await connection.brokers()).flatMap((group) => [...group.addresses.values()])
      const request = { code: RequestCode.CLEAN_EXPIRED_CONSUMEQUEUE }
      await Promise.any(addresses.map(async (address) => succeeded(await connection.invoke(address, request)))).catch(
        ({ errors }: AggregateError) => Promise.reject(errors.find(isDenied) ?? errors[0]),
      )
    }
    await action(chaos)
    return chaos.state()
  }

  return {
    async getChaos(_, { client, monitor }) {
      const chaos = engine()
      await monitor.authorize(client)
      return chaos.state()
    },
    startChaosLoad: (load, context) => run(context, (chaos) => chaos.start(load)),
    stopChaosLoad: (_, context) => run(context, (chaos) => chaos.stop()),
    injectFault: (fault, context) => run(context, (chaos) => chaos.inject(fault)),
    healFaults: (_, context) => run(context, (chaos) => chaos.heal()),
  } satisfies Partial<Handlers>
}
