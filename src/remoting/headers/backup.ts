/** Headers of the backup requests, a RaftMQ extension. */
import { flag, integer, name, required } from '../../net/shape.ts'
import { defineHeader } from '../header.ts'

export const OpenBackupResponseHeader = defineHeader({
  id: required(name),
  broker: required(name),
  featureLevel: required(integer),
  startIndex: required(integer),
  startTerm: required(integer),
  index: required(integer),
  snapshotBytes: required(integer),
  logBytes: required(integer),
  hasPasswords: required(flag),
})

export const ReadBackupRequestHeader = defineHeader({ id: required(name), position: required(integer) })

export const CloseBackupRequestHeader = defineHeader({ id: required(name) })
