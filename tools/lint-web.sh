#!/usr/bin/env bash
# Lints the scripts of all web pages, and checks their JSDoc types. It installs the pinned tools into bin/web.
set -euo pipefail
cd "$(dirname "$0")/.."
command -v npm >/dev/null || { echo "make lint-web needs Node.js 26 or later with npm (conda-forge: nodejs)" >&2; exit 1; }
if ! cmp -s tools/web/package-lock.json bin/web/installed; then
	mkdir -p bin/web
	cp tools/web/package.json tools/web/package-lock.json bin/web
	(cd bin/web && npm ci --ignore-scripts --no-audit --no-fund)
	cp tools/web/package-lock.json bin/web/installed
fi
modules=bin/web/node_modules
for file in uPlot.iife.min.js uPlot.min.css; do
	cmp "$modules/uplot/dist/$file" "kv/operate/console/web/lib/$file"
done
for site in kv/operate/console cmd/chat; do
	[ -d "$site" ] || continue
	mapfile -t scripts < <(find "$site" -name '*.js' ! -name '*.min.js' | sort)
	[ ${#scripts[@]} -gt 0 ] || { echo "$site has no scripts" >&2; exit 1; }
	"$modules/.bin/biome" lint --config-path=tools/web/biome.json --error-on-warnings "${scripts[@]}"
	"$modules/.bin/tsc" --noEmit --allowJs --checkJs --strict --target es2023 --module es2022 --moduleDetection force \
		--moduleResolution bundler --lib es2023,dom,dom.iterable --skipLibCheck --allowUmdGlobalAccess \
		"$modules/uplot/dist/uPlot.d.ts" "${scripts[@]}"
	echo "$site: ${#scripts[@]} scripts are checked"
done
