// Ends the process on a Node.js that is too old, where other modules would fail to parse. npm only warns about it.
// Every entry point loads this file first, so it keeps to syntax that all versions have.
const minimum = /\d[\d.]*/.exec(require('../package.json').engines.node)[0]

// `localeCompare` would load ICU's collation data on every start.
const rank = (version) => version.split('.', 3).reduce((sum, part) => sum * 1000 + parseInt(part, 10), 0)

if (rank(process.versions.node) < rank(minimum)) {
  console.error(`RaftMQ needs Node.js ${minimum} or later, but this is ${process.versions.node}.`)
  process.exit(1)
}
