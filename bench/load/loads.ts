/** What the load generators and their callers share. */

/** Determined by measurement: higher values add latency but no throughput. */
export const IN_FLIGHT = 4_096

/** The command line of a load generator. */
export interface LoadCommand {
  readonly command: string
  readonly args: readonly string[]
}

/** The argument of `paced-sends.ts`. */
export interface PacedSends {
  readonly namesrv: string
  readonly topic: string
  readonly ratePerSecond: number
  readonly bodyBytes: number
  readonly warmSeconds: number
  readonly seconds: number
}
