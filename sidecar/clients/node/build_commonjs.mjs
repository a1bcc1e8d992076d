// `npm pack` runs this. It writes CommonJS copies of the client and its fake, because Jest cannot require() an
// ES module. With --clean it removes them.
import { readFileSync, rmSync, writeFileSync } from 'node:fs'

const read = (file) => readFileSync(file, 'utf8').replace("from './gavel.mjs'", "from './gavel.cjs'")

function convert (name) {
  const source = read(`${name}.mjs`)
  const names = [...source.matchAll(/^export \w+ (\w+)/gm)].map((match) => match[1])
  const body = source.replace(/^import (\{[^}]+\}) from ('.+?')/gm, 'const $1 = require($2)').replace(/^export /gm, '')
  writeFileSync(`${name}.cjs`, `'use strict'\n${body}\nmodule.exports = { ${names.join(', ')} }\n`)
  writeFileSync(`${name}.d.cts`, read(`${name}.d.mts`))
}

function clean (name) {
  rmSync(`${name}.cjs`)
  rmSync(`${name}.d.cts`)
}

for (const name of ['gavel', 'gavel_fake']) {
  if (process.argv.includes('--clean')) clean(name)
  else convert(name)
}
