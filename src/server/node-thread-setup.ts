/** What the main thread of a broker node gives its I/O threads. */
import type { BrokerOptions } from '../broker/foundation/config/options.ts'
import { notice } from '../net/threads/channel.ts'
import type { GatewayThreadSetup } from './gateway-thread.ts'
import type { NodeTls } from './node-tls.ts'

export interface NodeThreadSetup extends GatewayThreadSetup {
  readonly options: BrokerOptions
  /** The memory of `UnknownIds`. */
  readonly unknownIds: SharedArrayBuffer
  readonly tls: NodeTls
  readonly connectionsMax: number
}

export const LIVE_OPTIONS = notice<[changes: [key: string, value: unknown][]]>('options')
