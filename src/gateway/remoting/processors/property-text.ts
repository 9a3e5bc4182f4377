/** Properties of a message as the text that a send carries: `name 0x01 value 0x02`, one after the other. */
// The global of this name is a getter, which is called for each use.
import { Buffer } from 'node:buffer'
import { PropertyName } from '../../../message/properties.ts'

export function propertyText(properties: Iterable<readonly [name: string, value: string]>): string {
  let text = ''
  for (const [name, value] of properties) text += `${name}\u0001${value}\u0002`
  return text
}

/** `properties` as a record has them, with those of `suffix` behind them. */
export function propertyBytes(properties: string, suffix: Uint8Array): Buffer {
  const bytes = Buffer.allocUnsafe(Buffer.byteLength(properties) + suffix.length)
  bytes.set(suffix, bytes.write(properties))
  return bytes
}

/** RocketMQ Message.isWaitStoreMsgOK: true where nothing is said, and Boolean.parseBoolean of what is. */
export function waitsForStore(properties: string): boolean {
  const value = lastProperty(properties, PropertyName.WAIT)
  return value === undefined || value === 'true' || value.toLowerCase() === 'true'
}

/** The value of `name`, the last one where it is there more than once. */
export function lastProperty(
  properties: string,
  name: (typeof PropertyName)[keyof typeof PropertyName],
): string | undefined {
  // Messages of a batch carry theirs themselves, and there are many.
  if (properties === '') return undefined
  let start = -1
  // Forwards: `lastIndexOf` is a call into the runtime.
  for (let at = properties.indexOf(name); at >= 0; at = properties.indexOf(name, at + 1)) {
    const nameEnd = at + name.length
    if ((at === 0 || properties.charCodeAt(at - 1) === 2) && properties.charCodeAt(nameEnd) === 1) start = nameEnd + 1
  }
  if (start < 0) return undefined
  const end = properties.indexOf('\u0002', start)
  return end < 0 ? properties.slice(start) : properties.slice(start, end)
}
