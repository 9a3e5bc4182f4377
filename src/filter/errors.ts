import { defineErrors } from '../lib/errors.ts'

export const filterErrors = defineErrors({
  FILTER_SYNTAX: {
    doc: 'An SQL92 filter has a syntax error or exceeds a limit. The message gives the line and column.',
    retriable: false,
  },
  FILTER_SANDBOX: {
    doc: 'The sandbox for script filters could not start or was stopped. No message was skipped.',
    retriable: true,
  },
})
