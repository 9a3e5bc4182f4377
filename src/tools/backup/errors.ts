import { defineErrors } from '../../lib/errors.ts'

export const backupErrors = defineErrors({
  BACKUP_DAMAGED: {
    doc: 'The file or chain is not a complete, unmodified backup. Nothing was restored.',
    retriable: false,
  },
  BACKUP_PASSPHRASE: {
    doc: 'The passphrase is missing or wrong, or the backup is not encrypted. Nothing was restored.',
    retriable: false,
  },
  BACKUP_NOT_FOUND: {
    doc: 'The store has no backup of the group for the requested time, or it is unclear which of several to use. Nothing was restored.',
    retriable: false,
  },
  BACKUP_REFUSED: {
    doc: 'The backup or restore would be unsafe, for example because the destination is not empty. Nothing was overwritten.',
    retriable: false,
  },
})

export const damaged = (path: string, reason: string): Error =>
  backupErrors.create('BACKUP_DAMAGED', `${path} is not a valid backup: ${reason}`)
