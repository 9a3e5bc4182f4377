/** The load of each phase: every kind of topic, protocol, consumer, filter and retention, in fixed combinations. */
import type { Combination } from '../../testkit/workloads/combinations.ts'
import { CombinedWorkload } from '../../testkit/workloads/combined.ts'
import { gatewaysOf } from '../endurance/gateways.ts'
import { application, FIRST, PREFIX, SECOND, type Sites } from '../endurance/sites.ts'
import type { Release, RunningProxy } from './releases.ts'

/** The standby copies the topics that begin with this. */
export const MIRRORED = `${PREFIX}mirrored-`
/** A light load: each workload sends a message about every three seconds. */
const PACE = { pauseFactor: 180, periodFactor: 10 }

const PLAIN: Combination = {
  kind: 'plain',
  placement: 'all',
  producer: 'remoting',
  consumer: 'push',
  filter: 'none',
  quota: 'none',
  retention: 'log',
  mirror: false,
  deduplication: false,
  delay: false,
  transaction: false,
  retries: false,
}

const COMBINATIONS: readonly (Partial<Combination> & { readonly usesProxy?: true })[] = [
  { placement: 'static', consumer: 'ordered', deduplication: true, retries: true },
  { placement: 'one', transaction: true, filter: 'sql', retries: true, usesProxy: true },
  { consumer: 'pop', delay: true, filter: 'script', retries: true, mirror: true },
  { kind: 'batch', retention: 'tier', quota: 'topic', mirror: true },
  { kind: 'compacted', placement: 'one', producer: 'grpc', consumer: 'grpc', filter: 'tag', usesProxy: true },
  { kind: 'lite', placement: 'one', consumer: 'lite', retention: 'backlog', quota: 'group' },
  { kind: 'priority', producer: 'grpc', consumer: 'pop', retention: 'age' },
  { kind: 'mqtt', placement: 'one', producer: 'mqtt', consumer: 'mqtt' },
  { producer: 'amqp', consumer: 'amqp', filter: 'sql' },
]

const letterOf = (number: number): string => String.fromCodePoint(0x61 + number)

/** The workloads use the Node.js client of the given release. In every other phase, MQTT and AMQP use the proxy too. */
export function workloadsOf(
  phase: number,
  sites: Sites,
  proxy: RunningProxy,
  { library }: Release,
): CombinedWorkload[] {
  return COMBINATIONS.map(({ usesProxy, ...features }, at) => {
    const combination = { ...PLAIN, ...features }
    const { kind, placement, consumer, mirror } = combination
    const isProxied = usesProxy ?? ((consumer === 'mqtt' || consumer === 'amqp') && phase % 2 === 1)
    return new CombinedWorkload({
      combination,
      name: `${mirror ? MIRRORED : PREFIX}${phase}-${at}`,
      idPrefix: letterOf(phase) + letterOf(at),
      brokers: placement === 'one' ? [kind === 'mqtt' ? FIRST : SECOND] : [FIRST, SECOND],
      user: application,
      gateways: gatewaysOf(isProxied ? { ...sites, ports: proxy.ports } : sites),
      ...PACE,
      library,
      ...(isProxied && { namesrv: proxy.namesrv }),
    })
  })
}
