/** The chaos suite's side of the workloads in `testkit/workloads`: real clients in real time. */
import { Admin, AdminConnection, type ClientOptions } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { sleep, systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { Driver, Exemptions } from '../../testkit/workloads/driver.ts'
import { retryPatiently } from '../retry.ts'

export interface RealDriver extends Driver {
  /** Resolves when the nodes' addresses are known. */
  start(): Promise<void>
  close(): void
}

export interface RealDriverDeps extends Pick<Driver, 'brokerName' | 'random' | 'note' | 'guard'> {
  readonly namesrv: string
  /** Further options of every client, such as credentials. */
  readonly access?: Omit<ClientOptions, 'namesrv'> | undefined
  /** Default: the mode and the faults allow no loss. */
  readonly exposure?: Exposure | undefined
}

/** What the mode and the faults of a run may lose. */
export interface Exposure extends Pick<Exemptions, 'mayBeUnclean' | 'losses'> {
  readonly isReplicationAsync: boolean
}

export const LOSSLESS: Exposure = { isReplicationAsync: false, mayBeUnclean: false }

export function realDriver({ namesrv, access, exposure = LOSSLESS, ...deps }: RealDriverDeps): RealDriver {
  const options = { namesrv, log: silentLog, ...access }
  const connection = new AdminConnection(options)
  let addresses: readonly string[] = []
  const lookUpNodes = async (): Promise<void> => {
    const broker = await connection.brokerOf(deps.brokerName)
    if (broker.addresses.size > 0) addresses = [...broker.addresses.values()]
  }
  return {
    ...deps,
    pauseMs: 100,
    exemptions: {
      isTimeShifted: () => false,
      wasReplicationAsync: () => exposure.isReplicationAsync,
      mayBeUnclean: exposure.mayBeUnclean,
      mayHaveLostCommitted: false,
      get losses() {
        return exposure.losses
      },
      isExpired: () => false,
    },
    admin: new Admin(connection),
    invoke: connection.invoke,
    nowMs: () => systemClock.nowMs(),
    sleep: (delayMs) => sleep(systemClock, delayMs),
    retry: retryPatiently,
    nodeAddress() {
      // The result serves the next request. If the lookup fails, the previous addresses remain.
      lookUpNodes().catch(() => undefined)
      return present(addresses[deps.random.integer(0, addresses.length - 1)], 'a node address')
    },
    clientOptions: () => options,
    producerOptions: () => options,
    consumerOptions: () => options,
    beginSend() {
      const send = {
        isDurable: false,
        acknowledged: (): void => {
          send.isDurable = !exposure.isReplicationAsync && !exposure.mayBeUnclean
        },
      }
      return send
    },
    // A run sets its workloads up once, and long before the first fault.
    skipsCheck(name, mayBeLost) {
      deps.guard(() => {
        if (mayBeLost) throw new Violation('unchecked', `a declared loss has ended the check of ${name}`)
      })
      return mayBeLost
    },
    start: () => retryPatiently(lookUpNodes),
    close: () => connection.close(),
  }
}
