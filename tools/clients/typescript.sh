# The TypeScript client's part of run.sh.
ts=$cache/typescript
npm_flags=(--ignore-scripts --no-audit --no-fund --loglevel=error)

# npm_ci FOLDER SOURCE installs what the lock file in SOURCE names, unless FOLDER has that already.
npm_ci() {
	mkdir -p "$1"
	cp "$2"/package{,-lock}.json "$1"
	cmp -s "$1/package-lock.json" "$1/node_modules/.installed" && return 0
	(cd "$1" && npm ci "${npm_flags[@]}")
	find "$1/node_modules" -name '*.go' -delete # or gofmt would find them
	cp "$1/package-lock.json" "$1/node_modules/.installed"
}

typescript_dist() {
	need npm "install Node.js 26 or later (conda-forge: nodejs)"
	# An older Node.js is less strict about TLS, so the tests could pass there with a client that fails for its users.
	(($(node -p 'parseInt(process.versions.node)') >= 26)) || fail "Node.js $(node --version) is too old: install 26 or later (conda-forge: nodejs)"
	need protoc "install it (Debian: protobuf-compiler)"
	npm_ci "$ts" kv/client/typescript
	rm -rf "$ts"/{src,test,dist} "$out"/vipkv-*.tgz
	cp -R kv/client/typescript/{src,test,tsconfig.json,eslint.config.mjs,README.md} LICENSE "$ts"
	cp "$ts/src/langgraph.ts" "$ts/src/langgraph.mts"
	mkdir "$ts/src/gen"
	protoc -I "$work/proto" --plugin="$ts/node_modules/.bin/protoc-gen-es" --es_out="$ts/src/gen" \
		--es_opt=target=ts,import_extension=js "${protos[@]}"
	(
		cd "$ts"
		node_modules/.bin/tsc
		npm pkg set version="$version"
		npm pkg delete devDependencies
		echo "$out/$(npm pack --pack-destination "$out" --loglevel=error)"
	)
}

typescript_lint() { (cd "$ts" && node_modules/.bin/eslint --max-warnings 0 .); }

# "bare" has only the package, and "app" also the frameworks and the outside suites.
typescript_install() {
	mkdir "$work/bare"
	echo '{"private": true}' >"$work/bare/package.json"
	(cd "$work/bare" && npm install "${npm_flags[@]}" --prefer-offline "$out"/vipkv-*.tgz)
	npm_ci "$cache/app" kv/client/typescript/test
	cp -RPl "$cache/app" "$work/app" 2>/dev/null || { rm -rf "$work/app" && cp -RP "$cache/app" "$work/app"; }
	cp -R "$work/bare/node_modules/vipkv" "$work/app/node_modules"
	cp kv/client/typescript/test/*.{mjs,cjs,mts} "$work/app"
	[ "$action" != test ] || install_released "$work/app/node_modules/vipkv-released" ""
	[ "$action" != test ] || install_released "$work/app/node_modules/vipkv-0.4.0" f0692d4c
}

# install_released FOLDER COMMIT builds a release's package there (the latest for ""), so that the tests can run its adapters beside the new ones.
install_released() {
	tools/checkout.sh "$work/released$2" "$2"
	compile_package "$1" "$work/released$2"
}

# compile_package FOLDER SOURCE builds the package of a checkout there, with today's stubs and without checking its types.
compile_package() {
	cp -R "$2/kv/client/typescript" "$1"
	cp -R "$ts/src/gen" "$1/src"
	cp "$1/src/langgraph.ts" "$1/src/langgraph.mts"
	"$ts/node_modules/.bin/tsc" --project "$1" --noCheck --noResolve --declaration false --typeRoots "$ts/node_modules/@types"
}

typescript_test() (
	cd "$work/app"
	# The types must work in an application, from both kinds of modules.
	[ -z "$(selected types.mts)" ] || { cp types.mts types.cts && "$ts/node_modules/.bin/tsc" --noEmit --strict --skipLibCheck \
		--module node16 --target es2022 --typeRoots "$ts/node_modules/@types" --types node types.mts types.cts; }
	if [ -n "$(selected level.suite.cjs)" ]; then
		node level.suite.cjs >level.log || { grep -A 12 '^not ok' level.log | head -n 100; tail level.log; exit 1; }
		grep -E '^# (tests|pass) +[0-9]' level.log
	fi
	[ -z "$(selected langgraph.spec.mjs)" ] ||
		NO_COLOR=1 node_modules/.bin/vitest run --globals --testTimeout 120000 --hookTimeout 120000 langgraph.spec.mjs
	for file in $(selected *.test.mjs); do node --test-reporter=spec "$file"; done
)

typescript_writer() { writers+=(-typescript "$work/app/writer.mjs"); }

typescript_program() {
	mkdir -p "$2/project/node_modules"
	ln -s "$ts/node_modules" "$2/node_modules"
	compile_package "$2/project/node_modules/vipkv" "$1"
	cp "$programs/program.mjs" "$2/project"
	launcher "$2" node "$2/project/program.mjs"
}

typescript_bench() { (cd "$work/app" && node bench.mjs); }
