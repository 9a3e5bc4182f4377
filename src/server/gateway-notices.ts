/**
 * What the main thread (`thread-gateways.ts`) and the gateways on an I/O thread (`gateway-thread.ts`) tell each other.
 */
import { notice } from '../net/threads/channel.ts'

/** Each side looks for changes to report this often. */
export const REPORT_MS = 200

export interface GatewayState {
  readonly namesrvs: readonly string[]
  /** Among the users who are connected. */
  readonly administrators: readonly string[]
}

export const GatewayNotices = {
  state: notice<[state: GatewayState]>('gateways.state'),
  /** In a node: the term of the leader that it knows, if any. */
  leader: notice<[term: number | undefined]>('gateways.leader'),
  drain: notice<[graceMs: number]>('gateways.drain'),
  /** `metrics` is JSON, which the main thread parses only for a scrape. */
  report: notice<[metrics: string, notReadyReason: string | undefined]>('gateways.report'),
  drained: notice('gateways.drained'),
} as const
