# The same targets as dkv's Makefile, implemented with cargo.
#
#   make build                    builds the programs into build/
#   make install PREFIX=~/.local  installs them in PREFIX/bin (default: ~/.cargo/bin)

PROGRAMS := rdb rdbctl dkv ravel_cluster_admin ravel_node
PREFIX ?= $(HOME)/.cargo
CARGO ?= cargo
BINARIES ?= $(or $(CARGO_TARGET_DIR),target)/release

.PHONY: build install compile clean proto-gen proto-clean

build: compile
	install -D -t build $(addprefix $(BINARIES)/,$(PROGRAMS))

install: compile
	install -D -t $(PREFIX)/bin $(addprefix $(BINARIES)/,$(PROGRAMS))

compile:
	$(CARGO) build --release --locked -p rdb -p rdbctl -p legacy

clean:
	rm -rf build

# The build of `api` generates the code for api/proto.
proto-gen:
	$(CARGO) build --release --locked -p api

proto-clean:
	$(CARGO) clean --release -p api
