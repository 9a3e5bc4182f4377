import { limitOptions } from '../../src/broker/foundation/config/options-limits.ts'
import { mqttOptions } from '../../src/broker/foundation/config/options-mqtt.ts'

/** The default limits, for tests that build tables without a node. */
export const defaultLimits = {
  maxStateBytes: limitOptions.maxStateBytes.default,
  maxOwnerSharePercent: limitOptions.maxOwnerSharePercent.default,
  deduplicationMaxKeys: 1_000,
  mqttMaxSessionBytes: mqttOptions.mqttMaxSessionBytes.default,
  mqttMaxRetainedBytes: mqttOptions.mqttMaxRetainedBytes.default,
}
