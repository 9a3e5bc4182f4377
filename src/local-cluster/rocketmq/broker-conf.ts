/** Combines the user's `broker.conf` with the settings of a mode. */
import { parseProperties } from '../../lib/properties.ts'
import { readBytes } from '../../process/properties-file.ts'
import type { Settings } from './java-server.ts'
import { failsOver, modeSettings, type RocketmqMode } from './modes.ts'

export interface BrokerConf {
  readonly settings: Settings
  /** Only the keys, because the values may be secrets. */
  readonly ignored: readonly string[]
}

/**
 * The file may be that of a production broker. These keys would make the test use its stores, reach its cluster or
 * other services, need its credentials, or change the topology.
 */
const IGNORED = [
  /Path|Dir$|Home$|^abortFile$|^storeCheckpoint$/,
  /Addr|IP\d|Port$|Host$|Endpoint|Dns|Domain|^rmqAddressServer|^socks|^metrics|^tiered|^objectStore|PlugIn$/,
  /^acl|[aA]uth(?:en|or|C)|Credential|Secret|Password|AccessKey|^configBlackList$/,
  /^broker(?:ClusterName|Name|Id|Role|Permission)$|^dLeger|^preferredLeaderId$|^enable(?:DLeger|ControllerMode)/,
]
const isIgnored = (key: string): boolean => IGNORED.some((pattern) => pattern.test(key))

/** Each either favors RocketMQ or lets the checker see it. */
const TUNING: Settings = {
  // The checker reads every replica.
  slaveReadEnable: 'true',
  // On a busy machine, the default of 200 ms would refuse sends.
  waitTimeMillsInSendQueue: 10_000,
  // As in RaftMQ, the consumer decides on the size of a pull.
  maxTransferCountOnMessageInMemory: 1_024,
  maxTransferBytesOnMessageInMemory: 4 * 2 ** 20,
  // Each flush copies the whole timer wheel.
  timerFlushIntervalMs: 3_600_000,
  // Its thread spins until the first interval is over.
  transactionMetricFlushInterval: 500,
}

/** @throws if the file cannot be read, or is not a properties file. */
export function readBrokerConf(path: string | undefined): BrokerConf {
  const text = path === undefined ? '' : readBytes(path).toString()
  const { entries } = parseProperties(text, path ?? '')
  const odd = entries.find(({ key }) => !/^[\w.]+$/.test(key))
  if (odd !== undefined) throw new Error(`${path} is not a broker.conf: line ${odd.line} is not KEY=VALUE in UTF-8`)
  return {
    settings: Object.fromEntries(entries.flatMap(({ key, value }) => (isIgnored(key) ? [] : [[key, value]]))),
    ignored: entries.map(({ key }) => key).filter(isIgnored),
  }
}

/** A master and slave mode is named after its flush and replication, so the file cannot change those. */
export function brokerSettings(mode: RocketmqMode, conf: BrokerConf, usesTimers: boolean): Settings {
  const own = modeSettings(mode)
  // Each request for the status scans the timer wheel, and a failover is observed by such requests.
  const timers = usesTimers ? {} : { timerWheelEnable: 'false' }
  return { ...own, ...TUNING, ...timers, ...conf.settings, ...(!failsOver(mode) && own) }
}
