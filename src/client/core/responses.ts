/** Decodes responses with the schemas in `src/remoting`. */
import { errorMessage } from '../../lib/errors.ts'
import { clientErrors } from './errors.ts'

/**
 * Decodes a response's body with a body schema, or its fields with a header schema.
 * @throws `CLIENT_PROTOCOL`
 */
export function decodeResponse<Input, Value>(schema: { decode(input: Input): Value }, input: NoInfer<Input>): Value {
  try {
    return schema.decode(input)
  } catch (error) {
    throw clientErrors.create('CLIENT_PROTOCOL', `malformed response: ${errorMessage(error)}`, error)
  }
}
