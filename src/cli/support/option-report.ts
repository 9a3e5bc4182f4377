/** Formats the effective configuration that servers print with `-p`. */
import { maskedIfSecret } from '../../lib/options.ts'
import type { Properties } from '../../lib/properties.ts'
import type { ServerKeys } from '../../lib/server-keys.ts'

export interface ReportParts {
  /** Every supported key with its effective value. */
  readonly effective: readonly (readonly [key: string, value: string])[]
  readonly keys: Pick<ServerKeys, 'of' | 'others'>
  /** The contents of the configuration file. */
  readonly said: Properties
}

/** Returns `.properties` text in sections: the supported keys, then the ignored keys grouped by reason. */
export function describeOptions({ effective, keys, said: { entries } }: ReportParts): string {
  const said = new Map(entries.map(({ key, value }) => [key, maskedIfSecret(key, value)]))
  const sections = new Map<string, string[]>()
  const add = (section: string, key: string, value: string): void => {
    const lines = sections.get(section) ?? []
    lines.push(`${key}=${value}`)
    sections.set(section, lines)
  }
  for (const [key, value] of effective) add('supported', key, value)
  for (const [key, value] of said) {
    const known = keys.of(key)
    if (known.class === 'unknown') add(`unknown: ${known.why}`, key, value)
  }
  for (const [key, known] of keys.others) {
    const label = known.class === 'unsupported' ? 'unsupported' : 'not applicable'
    add(`${label}: ${known.why}`, key, said.get(key) ?? known.default ?? '')
  }
  return [...sections].map(([section, lines]) => `# ${section}\n${lines.join('\n')}\n`).join('\n')
}
