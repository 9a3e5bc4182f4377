/**
 * Requests that are deliberately unsupported. The reason is returned in the response remark and listed in the
 * compatibility documentation.
 */
import { CLASS_FILTER_REASON } from '../../broker/foundation/sessions/subscription.ts'
import { RequestCode } from '../../remoting/codes.ts'

type Name = keyof typeof RequestCode

const reasons: readonly (readonly [reason: string, names: readonly Name[]])[] = [
  [
    'no stock client or tool sends it, and no stock broker implements it',
    [
      'QUERY_BROKER_OFFSET',
      'GET_TOPIC_CONFIG_LIST',
      'GET_TOPIC_NAME_LIST',
      'TRIGGER_DELETE_FILES',
      'GET_CLIENT_CONFIG',
      'SUSPEND_CONSUMER',
      'RESUME_CONSUMER',
      'RESET_CONSUMER_OFFSET_IN_CONSUMER',
      'RESET_CONSUMER_OFFSET_IN_BROKER',
      'ADJUST_CONSUMER_THREAD_POOL',
      'WHO_CONSUME_THE_MESSAGE',
    ],
  ],
  [
    'edit the ACL 1.0 file, which is reloaded automatically, or use ACL 2.0 (createUser, createAcl)',
    [
      'UPDATE_AND_CREATE_ACL_CONFIG',
      'DELETE_ACL_CONFIG',
      'GET_BROKER_CLUSTER_ACL_INFO',
      'UPDATE_GLOBAL_WHITE_ADDRS_CONFIG',
      'GET_BROKER_CLUSTER_ACL_CONFIG',
    ],
  ],
  [
    'RocketMQ HA replication is replaced by Raft',
    [
      'GET_TIMER_CHECK_POINT',
      'GET_TIMER_METRICS',
      'NOTIFY_MIN_BROKER_ID_CHANGE',
      'EXCHANGE_BROKER_HA_INFO',
      'GET_BROKER_HA_STATUS',
      'RESET_MASTER_FLUSH_OFFSET',
      'GET_BROKER_EPOCH_CACHE',
    ],
  ],
  [
    'the controller is replaced by Raft leader election',
    [
      'CONTROLLER_ALTER_SYNC_STATE_SET',
      'CONTROLLER_ELECT_MASTER',
      'CONTROLLER_REGISTER_BROKER',
      'CONTROLLER_GET_REPLICA_INFO',
      'CONTROLLER_GET_METADATA_INFO',
      'CONTROLLER_GET_SYNC_STATE_DATA',
      'NOTIFY_BROKER_ROLE_CHANGED',
      'UPDATE_CONTROLLER_CONFIG',
      'GET_CONTROLLER_CONFIG',
      'CLEAN_BROKER_DATA',
      'CONTROLLER_GET_NEXT_BROKER_ID',
      'CONTROLLER_APPLY_BROKER_ID',
    ],
  ],
  [CLASS_FILTER_REASON, ['REGISTER_FILTER_SERVER', 'REGISTER_MESSAGE_FILTER_CLASS']],
  ['RocksDB storage is not supported', ['CHECK_ROCKSDB_CQ_WRITE_PROGRESS', 'EXPORT_ROCKSDB_CONFIG_TO_JSON']],
  ['broker containers are not supported', ['ADD_BROKER', 'REMOVE_BROKER']],
  [
    'cold data flow control is not supported',
    [
      'UPDATE_COLD_DATA_FLOW_CTR_CONFIG',
      'REMOVE_COLD_DATA_FLOW_CTR_CONFIG',
      'GET_COLD_DATA_FLOW_CTR_INFO',
      'SET_COMMITLOG_READ_MODE',
    ],
  ],
  ['there is only one timer engine', ['SWITCH_TIMER_ENGINE']],
]

const byCode: ReadonlyMap<number, string> = new Map(
  reasons.flatMap(([reason, names]) => names.map((name) => [RequestCode[name], reason] as const)),
)

/** The reason a request code is unsupported. Undefined for supported and unknown codes. */
export function unsupportedReason(code: number): string | undefined {
  return byCode.get(code)
}
