/** Headers of the backup requests, a RaftMQ extension. */
import { boolean, defineHeader, long, string } from '../header.ts'

export const OpenBackupResponseHeader = defineHeader({
  id: string.required(),
  broker: string.required(),
  startIndex: long.required(),
  startTerm: long.required(),
  index: long.required(),
  snapshotBytes: long.required(),
  logBytes: long.required(),
  hasPasswords: boolean.required(),
})

export const ReadBackupRequestHeader = defineHeader({ id: string.required(), position: long.required() })

export const CloseBackupRequestHeader = defineHeader({ id: string.required() })
