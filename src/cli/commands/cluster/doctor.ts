import type { Command } from 'commander'
import { type CheckResult, diagnose } from '../../../tools/doctor/diagnose.ts'
import { observe } from '../../../tools/doctor/observe.ts'
import {
  type ClientIo,
  jsonOption,
  namesrvOption,
  pluralize,
  print,
  processIo,
  printReport,
} from '../../support/client-io.ts'

interface DoctorFlags {
  readonly namesrv: string
  readonly json?: boolean
}

export function register(program: Command, io: ClientIo = processIo()): void {
  program
    .command('doctor')
    .description(
      'Check name servers, broker groups, advertised addresses, replication, lost messages, clock skew, CPU throttling and saturation, fsync latency, disk space, unconsumed messages that will be deleted, stuck consumer groups, background tasks, configuration drift, ' +
        'unauthenticated ports and certificates, and say how to fix each finding. Run it as an administrator from a host where clients run, with all ' +
        'name servers in -n. It changes nothing, and exits with code 1 if it finds an error.',
    )
    .addOption(namesrvOption())
    .addOption(jsonOption())
    .action(async ({ namesrv, json = false }: DoctorFlags) => {
      const checks = diagnose(await observe({ namesrv, clock: io.clock, ...io.connectionOptions }))
      await (json ? print : printReport)(io, json ? `${JSON.stringify({ checks })}\n` : checks.map(describe).join(''))
      const errors = checks.flatMap(({ findings }) => findings).filter(({ severity }) => severity === 'error')
      if (errors.length > 0) throw new Error(`found ${pluralize(errors.length, 'error')}`)
    })
}

function describe({ check, status, findings }: CheckResult): string {
  const lines = findings.map(
    ({ severity, problem, fix }) => `         ${severity}: ${problem}\n           fix: ${fix}\n`,
  )
  return `${status.padEnd(8)} ${check}\n${lines.join('')}`
}
