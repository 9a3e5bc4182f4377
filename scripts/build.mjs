import { setUp } from './setup.mjs'
import { main } from './steps.mjs'

const USAGE = 'npm run build [-- PART...]: builds dist/, or only these parts: server, console, release, harnesses'

await main((args) => (args.includes('--help') ? console.log(USAGE) : setUp(...(args.length > 0 ? args : ['release']))))
