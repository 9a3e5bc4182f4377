/**
 * A tool reads a row, changes it and sends it back, and others may change the row meanwhile. So the request says what
 * the tool intends, and the leader applies that to the row as it is by then.
 */
import { type Guarded, shape } from '../../../lib/guards.ts'
import { changed, only } from './fields.ts'
import { brokerError } from '../common/errors.ts'

export const Edit = shape({
  /** Refuses the change if the row exists, or if it does not. */
  only,
  /** The fields to take from the request. The others keep their present values. Default: all. */
  changed,
})
export type Edit = Guarded<typeof Edit>

export function parseOnly(text: string | undefined): Edit['only'] {
  if (Edit.fields.only(text)) return text
  throw brokerError('BROKER_INVALID_PARAMETER', `only must be create or update, got ${JSON.stringify(text)}`)
}

export function checkOnly(only: Edit['only'], name: string, exists: boolean): void {
  if (only === 'create' && exists) throw brokerError('BROKER_EXISTS', `${name} already exists; edit it instead`)
  if (only === 'update' && !exists) throw brokerError('BROKER_NOT_FOUND', `${name} does not exist`)
}

export function withChanges<Row extends object>(present: Row | undefined, sent: Row, changed: Edit['changed']): Row {
  const kept = Object.entries(present ?? {}).filter(([name]) => changed?.includes(name) === false)
  return { ...sent, ...Object.fromEntries(kept) }
}
