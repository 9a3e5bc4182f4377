/** Formats the effective configuration that servers print with `-p`. */
import { maskedIfSecret } from '../../lib/options.ts'
import type { Properties } from '../../lib/properties.ts'
import type { ServerKeys } from '../../domain/server-keys.ts'

export interface OptionReportInput {
  /** Every supported key with its effective value. */
  readonly effective: readonly (readonly [key: string, value: string])[]
  readonly keys: Pick<ServerKeys, 'of' | 'others' | 'spelling'>
  /** The contents of the configuration file. */
  readonly configured: Properties
}

/** Returns `.properties` text in sections: the supported keys, then the ignored keys grouped by reason. */
export function describeOptions({ effective, keys, configured: { entries } }: OptionReportInput): string {
  const configured = new Map(entries.map(({ key, value }) => [keys.spelling(key) ?? key, maskedIfSecret(key, value)]))
  const sections = new Map<string, string[]>()
  const add = (section: string, key: string, value: string): void => {
    sections.getOrInsert(section, []).push(`${key}=${value}`)
  }
  for (const [key, value] of effective) add('supported', key, value)
  for (const [key, value] of configured) {
    const keyInfo = keys.of(key)
    if (keyInfo.class === 'unknown') add(`unknown: ${keyInfo.reason}`, key, value)
  }
  for (const [key, keyInfo] of keys.others) {
    const label = keyInfo.class === 'unsupported' ? 'unsupported' : 'not applicable'
    add(`${label}: ${keyInfo.reason}`, key, configured.get(key) ?? keyInfo.default ?? '')
  }
  return [...sections].map(([section, lines]) => `# ${section}\n${lines.join('\n')}\n`).join('\n')
}
