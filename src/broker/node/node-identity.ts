import { ipBytes } from '../clients/born-host.ts'
import type { BrokerIdentity } from '../identity.ts'
import type { BrokerOptions } from '../options/options.ts'
import { formatAddress } from '../options/options-values.ts'

/** As its options say. Message ids need an address, also where clients are told a name. */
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
