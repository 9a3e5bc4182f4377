/** All scenarios, in the order of the README. */
import type { Scenario } from '../scenario.ts'
import { backupScenarios } from './backups.ts'
import { consumerScenarios } from './consumers.ts'
import { diskScenarios } from './disk-faults.ts'
import { corruptionScenarios } from './corruption.ts'
import { featureScenarios } from './features.ts'
import { groupScenarios } from './groups.ts'
import { leftoverScenarios } from './leftovers.ts'
import { memberScenarios } from './members.ts'
import { mirrorScenarios } from './mirrors.ts'
import { mqttDrainScenarios } from './mqtt-drains.ts'
import { networkScenarios } from './networks.ts'
import { processScenarios } from './processes.ts'
import { resourceScenarios } from './resources.ts'
import { slaveScenarios } from './slaves.ts'
import { upgradeScenarios } from './upgrades.ts'
import { tierScenarios } from './tier.ts'

export const scenarios: readonly Scenario[] = [
  ...processScenarios,
  ...featureScenarios,
  ...tierScenarios,
  ...consumerScenarios,
  ...diskScenarios,
  ...corruptionScenarios,
  ...backupScenarios,
  ...slaveScenarios,
  ...leftoverScenarios,
  ...memberScenarios,
  ...groupScenarios,
  ...mqttDrainScenarios,
  ...mirrorScenarios,
  ...upgradeScenarios,
  ...networkScenarios,
  ...resourceScenarios,
]

/** The smoke run of CI: a few quick scenarios per family. */
export const smoke: readonly string[] = [
  'kill-leader',
  'pause-leader-5s',
  'power-all',
  'fsync-fails-on-leader',
  'flipped-bit',
  'group-restored-from-backups',
  'members-while-leaders-die',
  'queues-move-while-leaders-die',
  'partition-leader',
  'full-tmpfs',
  'kill-two-leaders-of-everything',
  'lag-of-everything',
  'flush-window-of-everything',
  'everything',
  'consumers-without-quorum',
  'upgrade-and-roll-back',
]
