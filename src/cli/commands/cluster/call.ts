import { type Command, InvalidArgumentError } from 'commander'
import { errorMessage } from '../../../lib/errors.ts'
import { isObject } from '../../../lib/guards.ts'
import { type ClientIo, namesrvOption, printJson, processIo, withAdmin } from '../../support/client-io.ts'
import { withOneBroker } from '../../support/broker-option.ts'

interface CallFlags {
  readonly namesrv: string
  readonly broker: string
}

export function register(program: Command, io: ClientIo = processIo()): void {
  const command = program
    .command('call')
    .description(
      'Call a public operation of a broker group by name, and print its result as JSON. An unknown name lists the operations.',
    )
    .argument('<operation>', 'for example describeUpgrade')
    .argument('[request]', 'a JSON object', parseRequest, {})
    .addOption(namesrvOption())
  withOneBroker(command, io).action((operation: string, request: object, flags: CallFlags) =>
    withAdmin(flags, io, async (admin) => printJson(io, await admin.call(flags.broker, operation, request))),
  )
}

function parseRequest(text: string): object {
  let request: unknown
  try {
    request = JSON.parse(text)
  } catch (error) {
    throw new InvalidArgumentError(errorMessage(error))
  }
  if (isObject(request)) return request
  throw new InvalidArgumentError('expected a JSON object')
}
