/** Headers of the backup requests, a RaftMQ extension. */
import { flag, integer, name, optional, required } from '../../net/shape.ts'
import { defineHeader } from '../header.ts'

export const OpenBackupRequestHeader = defineHeader({
  afterOffset: optional(integer),
  afterCrc: optional(integer),
  maxLogBytes: optional(integer),
})

export const OpenBackupResponseHeader = defineHeader({
  id: required(name),
  broker: required(name),
  featureLevel: required(integer),
  startIndex: required(integer),
  startTerm: required(integer),
  startOffset: required(integer),
  startCrc: required(integer),
  membership: optional(name),
  index: required(integer),
  crc: required(integer),
  commitIndex: required(integer),
  createdMs: required(integer),
  logStartOffset: required(integer),
  snapshotBytes: required(integer),
  logBytes: required(integer),
  hasPasswords: required(flag),
  externalMessages: optional(integer),
  externalStore: optional(name),
})

export const ReadBackupRequestHeader = defineHeader({ id: required(name), position: required(integer) })

export const CloseBackupRequestHeader = defineHeader({ id: required(name) })
