# On Debian 12 or newer. All targets but `check` need root, and install the packages that they need. None removes a package.
#   make deb      builds the packages; like `release` and `install`, it installs only a compiler and libudev's headers
#   make demo     boots virtual machines and shows a failover
#   make check    format, clippy and the fast tests; run it after an edit
#   make test     all lints, all Rust tests, and a smoke test on real DRBD in virtual machines
#   make qualify  all VM tests, including upgrades and Debian 13; takes hours, and resumes if interrupted
# docs/testing.md lists the other targets.

SHELL := /bin/bash
.SHELLFLAGS := -o pipefail -c
CARGO ?= cargo
# The binary that is installed, packaged, and run in virtual boxes. CI names the test profile's, which saves a release build.
PROGRAM := target/release/holdfast
TEST_PROGRAM := target/debug/holdfast-stripped
VM_TESTS ?=
# The VM smoke test of `make test`. `.ci/run` lists the scripts that CI adds.
VM_FEW ?= snapshots/one-disk
# Tests that `make check` leaves to `make test`: they are slow, or need root.
SLOW := mutants:: cluster::simulation:: cluster::survival:: cluster::matrix:: cluster::growth:: small_worlds:: fuzz:: edge::peer:: \
	edge::lvm_settings:: store::power_cut:: store::damage:: store::capacity:: cli::manual:: cli::sandbox:: tree::mount:: \
	monitoring::prometheus:: api_server::page:: python::
SCRIPTS := initramfs/hooks/holdfast vm-tests/cases/*/*.sh vm-tests/{lib,bench,long,image,stock}/*.sh vm-tests/{build-release,image/install-package,demo,lab,qualify,run,self-test,setup} .ci/{lint,run,stages} \
	tests/offsite/{run,*.sh} \
	tests/manual/blocks tests/manual/run tests/manual/*.sh tests/cli/sandbox/{with-devices,*.sh} tests/monitoring/get-prometheus packaging/monitoring/mail-hook \
	packaging/deb/{build,Satellite} tests/linstor/get-python-linstor packaging/kubernetes/failover/drbdsetup
SEEDS ?= 2000
CHAOS_CUTS ?= 100
FROM ?= 0

.PHONY: check demo test build unit lint smoke lintian qualify vm-test contracts chaos no-votes iscsi s3-faults kubernetes zoo stock stock-up soak soak-large bench release install install-linstor deb setup build-tools clean

demo: setup
	bash vm-tests/demo

check:
	$(CARGO) fmt --all --check
	$(CARGO) clippy --all-targets --quiet -- -D warnings
	$(CARGO) test --no-fail-fast --lib --test all --test cli --test scripts --test api_server --test linstor --test serve -- $(SLOW:%=--skip %) 2>&1 | tests/tally

test:
	@.ci/stages setup lint build unit smoke

# Clippy checks the examples. The time of each crate is saved in target/cargo-timings.
build: setup
	$(CARGO) test --tests --quiet --no-run --timings

lint: setup
	shellcheck -x -P SCRIPTDIR $(SCRIPTS)
	.ci/lint
	$(CARGO) fmt --all --check
	$(CARGO) clippy --all-targets --quiet -- -D warnings
	cd vm-tests && $(CARGO) fmt --check && $(CARGO) clippy --all-targets --quiet -- -D warnings

# Many tests mostly wait for a sandbox or a timeout, so two run on each core.
unit: export RUST_TEST_THREADS ?= $(shell echo $$((2 * $$(nproc))))
unit: setup
	-tests/monitoring/get-prometheus
	-tests/linstor/get-python-linstor
	$(CARGO) test --tests --no-fail-fast 2>&1 | tests/tally
	cd vm-tests && $(CARGO) test --release --quiet --target-dir ../target/lab-build
	bash vm-tests/self-test

smoke: $(TEST_PROGRAM)
	LAB_DAEMON=$(CURDIR)/$(TEST_PROGRAM) VM_SKIPS=fail bash vm-tests/run $(VM_FEW)

$(TEST_PROGRAM): build
	strip -o $@ target/debug/holdfast

lintian: setup deb
	lintian --fail-on error,warning holdfast_*.deb holdfast-linstor_*.deb

# DRBD_MODULES and ZFS_MODULES add DRBD 9 and ZFS. DRBD_UTILS names the package of drbd-utils for DRBD 9.
qualify: setup release lintian soak
	bash vm-tests/qualify $(VM_TESTS)

# All of vm-tests/cases, which takes hours, or the scripts and topics that VM_TESTS names.
vm-test: setup $(PROGRAM)
	LAB_DAEMON=$${LAB_DAEMON:-$(CURDIR)/$(PROGRAM)} bash vm-tests/run $(VM_TESTS)

# Each step's contract on real LVM and DRBD, which checks the simulator's model. Ten minutes.
contracts: setup release
	bash vm-tests/run long/contracts

# ROUNDS (100) of random requests and faults under load, CHAOS_CUTS power cuts of the leader, and every kind of box failure. Two hours.
chaos: setup release
	CHAOS_CUTS=$(CHAOS_CUTS) ALL_WAYS=yes bash vm-tests/run long/random-faults long/chaos leadership/leader-failover

# DRBD 8.4 without votes: split brain, and a Primary that froze before there were any. Ten minutes that `make test` does without.
no-votes: setup release
	bash vm-tests/run long/split-brain long/frozen-before-votes

# libiscsi's conformance tests, on an exported volume and on a DRBD device that was configured by hand.
iscsi: setup release
	bash vm-tests/run long/iscsi-conformance

# Off-site backups through a faulty proxy. RCLONE names the S3 server, RESTIC another restic, and SEED other faults. Five minutes.
s3-faults: setup $(PROGRAM)
	RCLONE=$${RCLONE:?name an rclone of version 1.65 or later} tests/offsite/run $(PROGRAM) s3_faults

# docs/kubernetes.md with real pods. KUBERNETES names a directory of container images: see docs/testing.md.
kubernetes: setup release
	bash vm-tests/run long/kubernetes

# Some eighty disks that are not blank, plugged into a real box.
zoo: setup release
	bash vm-tests/run long/disk-zoo

# An ordinary Debian, installed as docs/install.md says, through reboots and power cuts. 10 to 20 minutes for each of RELEASES.
stock: setup release
	bash vm-tests/run long/stock-debian

# Three such boxes with the package and a blank disk each, to try things by hand.
stock-up: setup release
	PARTS=by_hand bash vm-tests/long/stock-debian.sh

# Simulated clusters under faults, as many as asked for, on all cores. HURRY=yes: with an operator in a hurry. THIN=yes: with snapshots.
# MOVES=yes: with one volume that moves all the time. REMOVALS=yes: with boxes that are removed and come back.
# SERVICES=yes: with a served volume. OUTAGES=yes: with a network outage, a power failure and a dead box.
# DISKS=yes: with disks that are pulled out while boxes are off. MIGRATIONS=yes: with a guest that migrates.
# AGAIN='tests/seeds/*/*': these scripts, with other delays.
soak: build-tools
	SEEDS=$(SEEDS) FROM=$(FROM) AGAIN="$$(echo $(AGAIN))" $(CARGO) run --quiet --release --example soak

# One simulated cluster of BOXES (100) boxes with VOLUMES (10000) volumes, whose leader loses power.
soak-large: build-tools
	$(CARGO) run --quiet --release --example large

# Ratios: many volumes to few, the tree to the simplest file system, the API to the tree, and in boxes holdfast to the same by hand, to Ganeti, and with
# LINSTOR_SERVER=DIR and DRBD_MODULES=DIR to LINSTOR. Hours without KVM; vm-tests/bench/plain-drbd.sh says how to have less.
bench: setup release
	$(CARGO) run --quiet --release --example scale
	$(CARGO) run --quiet --release --example balance
	$(CARGO) run --quiet --release --example tree target/release/holdfast
	$(CARGO) run --quiet --release --example api target/release/holdfast
	tests/offsite/run target/release/holdfast bench
	[ -z "$(RCLONE)" ] || tests/offsite/run target/release/holdfast bench_restore
	LABS=1 bash vm-tests/run bench/failover bench/snapshot-pause bench/migration bench/move bench/import-speed bench/plain-drbd bench/ganeti bench/linstor

release: build-tools
	$(CARGO) build --release

target/release/holdfast: release

install: $(PROGRAM)
	install -D -m 0755 $(PROGRAM) $(DESTDIR)/usr/sbin/holdfast
	install -D -m 0644 -t $(DESTDIR)/usr/lib/systemd/system systemd/*.service systemd/*.target systemd/*.timer systemd/*.path
	install -D -m 0644 -t $(DESTDIR)/usr/lib/systemd/system/drbd-graceful-disconnect.service.d systemd/drbd-graceful-disconnect.service.d/holdfast.conf
	install -D -m 0755 systemd/generator $(DESTDIR)/usr/lib/systemd/system-generators/holdfast
	install -D -m 0755 initramfs/hooks/holdfast $(DESTDIR)/usr/share/initramfs-tools/hooks/holdfast
	install -D -m 0644 -t $(DESTDIR)/usr/share/holdfast/initramfs initramfs/*.rules
	install -D -m 0644 -t $(DESTDIR)/usr/lib/udev/rules.d udev-rules/*.rules
	install -D -m 0644 -t $(DESTDIR)/etc/needrestart/conf.d packaging/needrestart/holdfast.conf
	umask 022 && $(PROGRAM) manuals $(DESTDIR)/usr/share
	install -d $(DESTDIR)/etc/holdfast/hooks.d
	install -D -m 0644 -t $(DESTDIR)/usr/share/holdfast packaging/monitoring/alerts.yml packaging/monitoring/dashboard.json
	install -m 0755 -t $(DESTDIR)/usr/share/holdfast packaging/monitoring/mail-hook
	install -D -m 0644 -t $(DESTDIR)/usr/share/holdfast/kubernetes packaging/kubernetes/*.yaml
	install -D -m 0644 -t $(DESTDIR)/usr/share/holdfast/kubernetes/affinity packaging/kubernetes/affinity/*.yaml
	install -D -m 0644 -t $(DESTDIR)/usr/share/holdfast/kubernetes/failover packaging/kubernetes/failover/*.yaml
	install -m 0755 -t $(DESTDIR)/usr/share/holdfast/kubernetes/failover packaging/kubernetes/failover/drbdsetup
	install -D -m 0644 -t $(DESTDIR)/usr/share/doc/holdfast README.md CHANGELOG.md
	rm -rf $(DESTDIR)/usr/share/doc/holdfast/docs
	install -D -m 0644 -t $(DESTDIR)/usr/share/doc/holdfast/docs docs/*.md docs/*.png
	install -D -m 0644 -t $(DESTDIR)/usr/share/doc/holdfast/docs/internals docs/internals/*.md

# Separate, because it would overwrite a file of an installed LINSTOR.
install-linstor:
	install -D -m 0755 packaging/deb/Satellite $(DESTDIR)/usr/share/linstor-server/bin/Satellite

# The packages holdfast and holdfast-linstor, here, with what the two rules above install. They serve this Debian or Ubuntu and newer ones.
deb: $(PROGRAM)
	rm -rf target/deb
	$(MAKE) install DESTDIR=target/deb/debian/holdfast
	$(MAKE) install-linstor DESTDIR=target/deb/debian/holdfast-linstor
	packaging/deb/build

setup:
	@bash vm-tests/setup

build-tools:
	@bash vm-tests/setup build

clean:
	-vm-tests/lab down
	$(CARGO) clean
	rm -rf vm-tests/target
