/**
 * Options for finding name servers and other broker groups at run time. Most names are those of RocketMQ's BrokerConfig
 * and BrokerStartup.
 */
import { option } from '../../../lib/options.ts'
import { boolean, integer, string } from '../../../lib/value-types.ts'
import { accessAddress } from './options-values.ts'

export const discoveryOptions = {
  metadataBrokerName: option(string, {
    default: '',
    defaultDoc: 'discovered',
    doc: 'Read only by a broker group that is not in a cluster yet. The named group may found one; any other waits until it can join.',
  }),
  fetchNameSrvAddrByDnsLookup: option(boolean, {
    default: false,
    doc: 'Uses every IP address of each host name in namesrvAddr as a name server.',
  }),
  fetchNamesrvAddrByAddressServer: option(boolean, {
    default: false,
    doc: 'If namesrvAddr is not set, reads it from `http://rmqAddressServerDomain/rocketmq/rmqAddressServerSubGroup`.',
  }),
  rmqAddressServerDomain: option(accessAddress, {
    default: { host: 'jmenv.tbsite.net' },
    doc: "The HTTP address server. Its port defaults to 8080. RocketMQ's proxy calls this namesrvDomain.",
  }),
  rmqAddressServerSubGroup: option(string, {
    default: 'nsaddr',
    doc: "The end of the address server's URL. RocketMQ's proxy calls this namesrvDomainSubgroup.",
  }),
  fetchNamesrvAddrInterval: option(integer(100, 86_400_000), {
    default: 10_000,
    unit: 'ms',
    doc: 'Milliseconds between queries of the address server or DNS.',
  }),
} as const
