import { defineErrors } from '../../lib/errors.ts'

export const migrationErrors = defineErrors({
  MIGRATION_SOURCE: {
    doc: 'The source is not a RocketMQ store, is in use, has an unreadable metadata file, or changed during the migration.',
    retriable: false,
  },
  MIGRATION_REFUSED: {
    doc: 'The destination is not empty, is a slave or has running peers, or a finding is not accepted. Nothing was overwritten.',
    retriable: false,
  },
  MIGRATION_MISMATCH: {
    doc: 'The messages in the destination differ from those in the source. The destination cannot be started.',
    retriable: false,
  },
})

export const badSource = (message: string): Error => migrationErrors.create('MIGRATION_SOURCE', message)
export const refused = (message: string): Error => migrationErrors.create('MIGRATION_REFUSED', message)
