import type { Log } from '../../src/lib/log.ts'

/** A logger that records warnings. */
export class RecordedLog implements Log {
  readonly warnings: { readonly message: string; readonly fields: object }[] = []
  debug = (): void => undefined
  info = (): void => undefined
  warn = (fields: object, message: string): void => void this.warnings.push({ message, fields })
  error = (): void => undefined

  get texts(): readonly string[] {
    return this.warnings.map(({ message }) => message)
  }
}
