// `npm pack` runs this. It writes a CommonJS copy of the client, because Node 18 cannot require() an ES module.
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs'

const source = readFileSync('gavel.mjs', 'utf8')
const names = [...source.matchAll(/^export \w+ (\w+)/gm)].map((match) => match[1])
const body = source.replace(/^import (.+) from (.+)$/gm, 'const $1 = require($2)').replace(/^export /gm, '')

writeFileSync('gavel.cjs', `'use strict'\n${body}\nmodule.exports = { ${names.join(', ')} }\n`)
copyFileSync('gavel.d.mts', 'gavel.d.cts')
