import { expect, test } from 'vitest'
import { openFilesMax } from '../../src/process/open-files.ts'

const limits = (open: string): string => `Limit                     Soft Limit           Hard Limit           Units
Max processes             1024                 1024                 processes
Max open files            ${open.padEnd(20)} 524288               files
`

test('reads the open file limit from /proc if it is available', () => {
  expect(openFilesMax(() => limits('4096'))).toBe(4_096)
  expect(openFilesMax(() => limits('unlimited'))).toBeUndefined()
  expect(openFilesMax(() => undefined)).toBeUndefined()
})
