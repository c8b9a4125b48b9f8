# The targets of dkv's Makefile. Cargo does the work.
#
#   make build                   the programs, in build/
#   make install PREFIX=~/.local the same in PREFIX/bin; by default beside cargo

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
