import { config } from 'zod'

// The API's schemas would otherwise probe for `eval` while they load, which the content security policy reports.
config({ jitless: true })
