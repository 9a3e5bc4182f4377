import { operations } from '../operations/scenario.ts'
import type { Scenario } from '../scenario.ts'
import { backlog } from './backlog.ts'
import { compaction } from './compaction.ts'
import { firstMessage } from './first-message.ts'
import { idempotence } from './idempotence.ts'
import { lite } from './lite.ts'
import { logicalQueues } from './logical-queues.ts'
import { migrate } from './migrate.ts'
import { namesrv } from './namesrv.ts'
import { mqttFleet, mqttResume } from './mqtt-fleet.ts'
import { mqttSessions } from './mqtt-sessions.ts'
import { mqttThroughput } from './mqtt-throughput.ts'
import { promotion } from './promotion.ts'
import { queues } from './queues.ts'
import { reconnect } from './reconnect.ts'
import { recording } from './recording.ts'
import { schemas } from './schemas.ts'
import { start } from './start.ts'
import { tail } from './tail.ts'
import { tier } from './tier.ts'

/** The scenarios of `npm run bench`, in execution order. */
export const scenarios: readonly Scenario[] = [
  idempotence,
  queues,
  reconnect,
  compaction,
  logicalQueues,
  lite,
  mqttSessions,
  mqttThroughput,
  mqttFleet,
  mqttResume,
  start,
  firstMessage,
  backlog,
  migrate,
  tier,
  promotion,
  namesrv,
  tail,
  recording,
  schemas,
  operations,
]
