/** The default host environment for reading options in tests. */
import type { Machine } from '../../src/broker/foundation/config/options.ts'

export const machine: Machine = {
  hostName: 'host',
  homeDirectory: '/h/me',
  localAddress: '192.0.2.1',
  namesrvAddr: undefined,
  memoryBytes: 1_000,
}
