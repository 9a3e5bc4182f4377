import { describe, expect, test } from 'vitest'
import { propertyBytes, lastProperty } from '../../../src/broker/produce/send.ts'

const encoded = (text: string): string => text.replaceAll('=', '\u0001').replaceAll(';', '\u0002')

describe('the properties of a send', () => {
  test.each([
    ['WAIT=a;', 'a'],
    ['WAIT=a;KEYS=k;WAIT=b', 'b'],
    ['WAIT=a;AWAIT=b;WAITS=c;KEYS=WAIT;WAIT', 'a'],
    ['KEYS=WAIT=b;', undefined],
    ['WAIT=;', ''],
  ])('%s have the value of the last pair of just that name', (text, value) => {
    expect(lastProperty(encoded(text), 'WAIT')).toBe(value)
  })

  test.each(['', 'KEYS=k;', 'KEYS=é€😀;', 'KEYS=\uD83D;'])(
    '%j are stored as UTF-8, before those of the broker',
    (text) => {
      expect(propertyBytes(text, Buffer.from('CLUSTER=ü;'))).toEqual(Buffer.from(`${text}CLUSTER=ü;`))
    },
  )
})
