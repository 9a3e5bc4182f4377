import type { Envelope } from '../../src/raft/protocol/ports.ts'

/** Formats a Raft message as one trace line. */
export function describe({ message, payload }: Envelope): string {
  const { type, from, to, term, ...rest } = message
  // Omit `durable` when it has its usual value, to keep it out of scripts that are unrelated to flushing.
  const isUsual = (name: string, value: unknown): boolean =>
    name === 'durable' && (value === true || value === Reflect.get(rest, 'match'))
  const shown = Object.entries(rest).filter(([name, value]) => !isUsual(name, value))
  const fields = shown.map(([name, value]) => {
    return `${name} ${typeof value === 'object' ? JSON.stringify(value) : String(value)}`
  })
  const bytes = payload.reduce((sum, part) => sum + part.byteLength, 0)
  return `${from} > ${to} ${type} term ${term}${fields.length > 0 ? `, ${fields.join(', ')}` : ''}${bytes > 0 ? `, ${bytes} bytes` : ''}`
}
