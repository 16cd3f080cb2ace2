// Prints why a program for an older package may not compile with a newer one. make api-check runs it with two folders,
// OLD and NEW, each with package.json and dist. Their dependencies must be installed above them.
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import ts from 'typescript'

/** Returns the declaration file of each entry point, by its name and condition. */
function entriesOf(folder) {
  const { exports } = JSON.parse(readFileSync(`${folder}/package.json`, 'utf8'))
  return new Map(Object.entries(exports)
    .flatMap(([name, to]) => typeof to === 'string' ? [[name, to]] : Object.entries(to).map(([how, file]) => [`${name} (${how})`, file]))
    .filter(([, file]) => file.endsWith('js'))
    .map(([name, file]) => [name, resolve(folder, file.replace(/(m?)js$/, 'd.$1ts'))]))
}

const [older, newer] = process.argv.slice(2).map(entriesOf)
// With strict, a function that takes a Client would seem changed whenever Client gains a method.
const options = { strict: false, strictNullChecks: true, module: ts.ModuleKind.Node16, target: ts.ScriptTarget.ES2022, types: ['node'] }
// Classes with members that are not public would be compared by their identity.
const host = ts.createCompilerHost(options)
host.readFile = (file) => ts.sys.readFile(file)?.replace(/^ *(#private|private|protected)\b.*;$/gm, '')
const program = ts.createProgram([...older.values(), ...newer.values()], options, host), checker = program.getTypeChecker()

function exportsOf(file) {
  const symbols = file ? checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file))) : []
  return new Map(symbols.map((s) => [s.name, s.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(s) : s]))
}

/** Yields what is wrong with the newer symbol. Programs write options, and read all other types. */
function* breaks(name, was, is) {
  if (!is) return yield 'is gone'
  if (was.flags & ts.SymbolFlags.Value && !(is.flags & ts.SymbolFlags.Value &&
    checker.isTypeAssignableTo(checker.getTypeOfSymbol(is), checker.getTypeOfSymbol(was)))) yield 'has another type'
  if (!(was.flags & ts.SymbolFlags.Type)) return
  const [from, to] = [was, is].map((symbol) => checker.getDeclaredTypeOfSymbol(symbol))
  for (const p of from.getProperties().filter((p) => !p.name.startsWith('__@'))) {
    const now = to.getProperty(p.name)
    if (!now) yield `has lost ${p.name}`
    else if (p.flags & ~now.flags & ts.SymbolFlags.Optional) yield `requires ${p.name}`
  }
  if (was.declarations.some((d) => d.typeParameters)) return // compared where they are used
  const written = name.endsWith('Options') || from.isUnion()
  if (!(written ? checker.isTypeAssignableTo(from, to) : checker.isTypeAssignableTo(to, from))) yield 'is not compatible'
}

for (const [entry, file] of older) {
  const now = exportsOf(newer.get(entry))
  for (const [name, symbol] of exportsOf(file)) {
    for (const problem of breaks(name, symbol, now.get(name))) console.log(`- ${entry}: ${name} ${problem}`)
  }
}
