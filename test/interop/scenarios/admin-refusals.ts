import assert from 'node:assert/strict'
import { mqadminAll } from '../support/admin.ts'
import { leaderAddress } from '../support/raftmq.ts'
import type { Scenario } from '../support/scenario.ts'

/**
 * Unsupported commands and the output expected from mqadmin, which hides some remarks. LEADER, CLUSTER and BROKER are
 * placeholders.
 */
const refused: readonly { readonly command: string; readonly says: RegExp }[] = [
  { command: 'addBroker -c LEADER -b /none', says: /broker containers are not supported/ },
  { command: 'removeBroker -c LEADER -b CLUSTER:BROKER:1', says: /broker containers are not supported/ },
  { command: 'getControllerMetaData -a LEADER', says: /controller is replaced by Raft/ },
  { command: 'getControllerConfig -a LEADER', says: /controller is replaced by Raft/ },
  { command: 'updateControllerConfig -a LEADER -k a -v b', says: /controller is replaced by Raft/ },
  { command: 'electMaster -a LEADER -b 1 -bn BROKER -c CLUSTER', says: /controller is replaced by Raft/ },
  { command: 'cleanBrokerMetadata -a LEADER -bn BROKER -c CLUSTER', says: /controller is replaced by Raft/ },
  { command: 'getSyncStateSet -a LEADER -b BROKER', says: /controller is replaced by Raft/ },
  { command: 'getBrokerEpoch -b BROKER', says: /replication is replaced by Raft/ },
  { command: 'haStatus -b LEADER', says: /replication is replaced by Raft/ },
  { command: 'resetMasterFlushOffset -b LEADER -o 0', says: /replication is replaced by Raft/ },
  { command: 'updateStaticTopic -b BROKER -qn 2 -t static-topic', says: /static topics are not supported/ },
  { command: 'remappingStaticTopic -b BROKER -t TBW102', says: /Mapping info should not be null/ },
  { command: 'getColdDataFlowCtrInfo -b LEADER', says: /cold data flow control/ },
  { command: 'updateColdDataFlowCtrGroupConfig -b LEADER -g g -v 1', says: /cold data flow control/ },
  { command: 'removeColdDataFlowCtrGroupConfig -b LEADER -g g', says: /cold data flow control/ },
  { command: 'setCommitLogReadAheadMode -b LEADER -m 1', says: /cold data flow control/ },
  { command: 'checkRocksdbCqWriteProgress -c CLUSTER', says: /RocksDB storage is not supported/ },
  { command: 'rocksDBConfigToJson -c CLUSTER', says: /RocksDB storage is not supported/ },
  { command: 'switchTimerEngine -b LEADER -e R', says: /one timer engine/ },
  { command: 'getBrokerLiteInfo -b LEADER', says: /lite topics are not supported/ },
  { command: 'getParentTopicInfo -p TBW102', says: / error/ },
  { command: 'getLiteTopicInfo -p TBW102 -l l', says: / error/ },
  { command: 'getLiteClientInfo -p TBW102 -g g -c c', says: / error/ },
  { command: 'getLiteGroupInfo -p TBW102 -g g', says: / error/ },
  { command: 'triggerLiteDispatch -p TBW102 -g g', says: / error/ },
]

export const adminRefusals: readonly Scenario[] = [
  {
    name: 'unsupported mqadmin commands fail with an explanation',
    skip: (target) => (target.name === 'raftmq' ? undefined : 'stock brokers support most of these commands'),
    async run(context) {
      const { namesrv, cluster, brokers } = context.target
      const words = { LEADER: await leaderAddress(namesrv), CLUSTER: cluster, BROKER: brokers[0] ?? '' }
      const filled = (command: string): string[] =>
        Object.entries(words)
          .reduce((text, [name, value]) => text.replaceAll(name, value), command)
          .split(' ')
      const printed = await mqadminAll(
        namesrv,
        refused.map(({ command }) => filled(command)),
      )
      const silent = refused.flatMap(({ command, says }, at) =>
        says.test(printed[at] ?? '') ? [] : [`${command}\n${(printed[at] ?? '').slice(0, 600)}`],
      )
      assert.equal(
        silent.length,
        0,
        `${silent.length} of ${refused.length} commands print no explanation:\n${silent.join('\n\n')}`,
      )
      context.note(`${refused.length} commands`)
    },
  },
]
