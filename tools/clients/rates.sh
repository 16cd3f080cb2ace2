# The part of run.sh that compares the SDKs' rates with those of releases (chaos/suite/rates). LANGUAGE_program SOURCE FOLDER
# builds the test's program with the SDK of the checkout SOURCE, as the executable FOLDER/run.
programs=$root/chaos/suite/rates/testdata

go_program() {
	mkdir -p "$1/bin/rates"
	cp "$programs/go/main.go" "$1/bin/rates"
	go build -C "$1" -buildvcs=false -o "$2/run" ./bin/rates
	rm -r "$1/bin/rates"
}

# launcher FOLDER COMMAND... makes FOLDER/run.
launcher() {
	{ printf '#!/usr/bin/env bash\nexec '; printf '%q ' "${@:2}"; echo '"$@"'; } >"$1/run"
	chmod +x "$1/run"
}

compare_rates() {
	local language sdk source
	tools/checkout.sh "$work/0.6.0" e604f650 # the last release whose SDKs keep no order
	tools/checkout.sh "$work/latest"
	for language in go "$@"; do
		for sdk in 0.6.0 latest current; do
			source=$work/$sdk
			[ "$sdk" != current ] || source=$root
			mkdir -p "$work/rates/$language/$sdk"
			"${language}_program" "$source" "$work/rates/$language/$sdk"
		done
	done
	go build -o "$work/vipkv" ./cmd/vipkv
	step "count round trips"
	go test -vet=off -count=1 -v -parallel 3 ./chaos/suite/rates -vipkv "$work/vipkv" -programs "$work/rates"
}
