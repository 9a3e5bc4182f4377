import { build, install, main } from './steps.mjs'

const USAGE = 'npm run build: builds dist/ from src/ and console/ if the sources changed'

await main(async () => {
  await install()
  await build()
}, USAGE)
