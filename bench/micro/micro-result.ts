/** The cost of one operation, with one value per sample. */
export interface MicroResult {
  readonly name: string
  readonly nanoseconds: readonly number[]
}
