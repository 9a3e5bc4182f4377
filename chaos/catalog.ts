/** All scenarios, in the order of the README. */
import { enduranceScenario } from './endurance/scenario.ts'
import type { Scenario } from './scenario.ts'
import { backupScenarios } from './scenarios/backups.ts'
import { consumerScenarios } from './scenarios/consumers.ts'
import { diskScenarios } from './scenarios/disk-faults.ts'
import { corruptionScenarios } from './scenarios/corruption.ts'
import { featureScenarios } from './scenarios/features.ts'
import { groupScenarios } from './scenarios/groups.ts'
import { ioThreadScenarios } from './scenarios/io-threads.ts'
import { leftoverScenarios } from './scenarios/leftovers.ts'
import { memberScenarios } from './scenarios/members.ts'
import { mirrorScenarios } from './scenarios/mirrors.ts'
import { mqttDrainScenarios } from './scenarios/mqtt-drains.ts'
import { networkScenarios } from './scenarios/networks.ts'
import { processScenarios } from './scenarios/processes.ts'
import { resourceScenarios } from './scenarios/resources.ts'
import { slaveScenarios } from './scenarios/slaves.ts'
import { upgradeScenarios } from './upgrade/scenarios.ts'
import { tierScenarios } from './scenarios/tier.ts'

export const scenarios: readonly Scenario[] = [
  ...processScenarios,
  ...ioThreadScenarios,
  ...featureScenarios,
  enduranceScenario,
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
