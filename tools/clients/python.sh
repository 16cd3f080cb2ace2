# The Python client's part of run.sh.
py=$cache/python
floor=$cache/python-floor

# python_tools sets $python to an interpreter with the libraries and the tools, which lie beside it or on PATH. It takes the
# one on PATH if that has them all, and otherwise installs them with micromamba, or else with pip.
python_tools() {
	local modules='build, cryptography, grpc_tools, hatchling, mypy, opentelemetry.trace, pip, pytest' env=$cache/python-env
	local packages=(types-protobuf cryptography mypy=1.20 ruff=0.16 pytest hatchling opentelemetry-api)
	if command -v ruff >/dev/null && python3 -c "import $modules" 2>/dev/null; then
		python=python3
		return
	elif command -v micromamba >/dev/null; then
		conda python-env python=3.14 grpcio=1.78 grpcio-tools=1.78 protobuf=6.33 "${packages[@]}" python-build pip
	else
		python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' || fail "Python 3.11 or later, or micromamba, is missing"
		packages+=(grpcio-tools=1.78 build)
		if [ "$(cat "$env/installed" 2>/dev/null)" != "${packages[*]}" ]; then
			python3 -m venv --clear "$env"
			printf '%s\n' "${packages[@]}" | sed -E 's/=(.*)/==\1.*/' >"$env/requirements.txt"
			"$env/bin/python" -m pip install --quiet -r "$env/requirements.txt"
			echo "${packages[*]}" >"$env/installed"
		fi
	fi
	python=$env/bin/python
	ruff=$env/bin/ruff
}

python_dist() {
	local generator runtime release
	python_tools
	rm -rf "$py"/{src,tests} "$out"/vipkv-*.whl
	mkdir -p "$py"
	cp -R kv/client/python/{src,tests,README.md} LICENSE "$py"
	if command -v micromamba >/dev/null; then
		python_floor
		generator=("$floor/bin/protoc")
	else
		echo "Without micromamba, the wheel will need a protobuf as new as this machine's."
		generator=("$python" -m grpc_tools.protoc)
	fi
	"${generator[@]}" -I "$work/proto" --python_out="$py/src" --pyi_out="$py/src" "${protos[@]}"
	touch "$py/src/vipkv/v1/__init__.py"
	runtime=$(sed -n 's/^# Protobuf Python Version: //p' "$py/src/vipkv/v1/kv_pb2.py")
	[ -n "$runtime" ] || fail "the stubs do not name their version of protobuf: install grpcio-tools 1.66 or later"
	# A pseudo-version of Go becomes a development release with the commit's time.
	release=$(sed -E 's/-(.*\.)?([0-9]{14})-[0-9a-f]{12}$/.dev\2/' <<<"$version")
	sed "s/^version = .*/version = \"$release\"/; s/\"protobuf>=0\"/\"protobuf>=$runtime\"/" kv/client/python/pyproject.toml >"$py/pyproject.toml"
	"$python" -m build --no-isolation --wheel --outdir "$out" "$py" >"$work/wheel.log" 2>&1 || { cat "$work/wheel.log"; exit 1; }
	ls "$out"/vipkv-*.whl
}

python_lint() (
	cd "$py"
	"${ruff:-ruff}" check src tests
	"${ruff:-ruff}" format --check src tests
	"$python" -m mypy
)

# The project gets only the wheel. Its dependencies must be among the installed libraries, which the dry run checks.
python_install() {
	local pip=("$python" -m pip install --quiet --no-index --disable-pip-version-check --root-user-action=ignore)
	"${pip[@]}" --dry-run "$out"/vipkv-*.whl
	"${pip[@]}" --no-deps --target "$work/project/site" "$out"/vipkv-*.whl
	cp kv/client/python/tests/*.py "$work/project"
	[ "$action" != test ] || oldest_python >/dev/null
}

# oldest_python prints the path of Python 3.11, which shows a server's certificates only through a private method.
oldest_python() {
	if [ -n "${PYTHON_OLDEST:-}" ]; then
		echo "$PYTHON_OLDEST"
	elif command -v micromamba >/dev/null; then
		conda python-oldest python=3.11 grpcio=1.83 protobuf=7.35 cryptography pytest >&2 && echo "$cache/python-oldest/bin/python"
	elif [ -n "${CHAOS_REQUIRE:-}" ]; then
		fail "Python 3.11 is missing: install micromamba, or set PYTHON_OLDEST to its path"
	fi
}

# python_floor installs the oldest libraries that the wheel allows. Stubs refuse a protobuf that is older than their
# generator, so this protoc generates them.
python_floor() {
	conda python-floor python=3.11 grpcio=1.65.5 protobuf=5.27.5 libprotobuf=5.27.5 cryptography=42.0 pip pytest gevent eventlet
}

# run_pytest INTERPRETER FILE...
run_pytest() { [ $# = 1 ] || PYTHONPATH=$PWD/site "$1" -m pytest -q -W error::RuntimeWarning --tb=short "${@:2}"; }

python_test() (
	python_tools
	oldest=$(oldest_python)
	cd "$work/project"
	run_pytest "$python" $(selected test_*.py)
	if [ -z "$oldest" ]; then
		echo "SKIPPED: the tests on Python 3.11 need micromamba, or its path in PYTHON_OLDEST"
	else
		step "python: test on $("$oldest" --version)"
		run_pytest "$oldest" $(selected test_trust.py test_process.py)
	fi
	if command -v micromamba >/dev/null; then
		step "python: test with the oldest libraries"
		"$floor/bin/python" -m pip install --quiet --no-index --disable-pip-version-check --root-user-action=ignore --dry-run "$out"/vipkv-*.whl
		run_pytest "$floor/bin/python" $(selected test_retries.py test_trust.py test_watching.py green_threads.py)
	else
		echo "SKIPPED: the tests with the oldest libraries need micromamba"
	fi
)

python_writer() {
	python_tools
	cp "$work/project/writer.py" "$work/project/site"
	writers+=(-python "$work/project/site/writer.py" -interpreter "$python")
}

python_program() {
	python_tools
	cp -R "$1/kv/client/python/src/vipkv" "$programs/program.py" "$2"
	cp -R "$py/src/vipkv/v1" "$2/vipkv"
	launcher "$2" "$python" "$2/program.py"
}

python_bench() { (python_tools && cd "$work/project" && PYTHONPATH=$PWD/site "$python" bench.py); }
