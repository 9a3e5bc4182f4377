/** Parses configuration responses, which use the `.properties` format. */
import { parseRemoteProperties } from '../../../lib/properties.ts'

export function readConfig(body: Buffer): ReadonlyMap<string, string> {
  const { entries } = parseRemoteProperties(body.toString(), 'the response')
  return new Map(entries.map(({ key, value }) => [key, value]))
}
