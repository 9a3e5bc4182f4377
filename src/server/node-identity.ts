import type { BrokerIdentity } from '../broker/common/identity.ts'
import type { BrokerOptions } from '../broker/config/options.ts'
import { formatAddress } from '../broker/config/options-values.ts'
import { ipBytes } from '../net/ip-bytes.ts'

/** Derives the broker identity from the options. Message ids need an IP address even if a host name is advertised. */
export function identityOf(options: BrokerOptions): BrokerIdentity {
  const ip = ipBytes(options.storeHostAddress)
  return {
    clusterName: options.brokerClusterName,
    brokerName: options.brokerName,
    address: formatAddress(options.advertised),
    ip: options.brokerIP1,
    storeHost: { ip, port: options.advertised.port },
    regionId: 'DefaultRegion',
    traceOn: true,
  }
}
