# SPDX-License-Identifier: Apache-2.0
# Shortcuts for developers. .ci/stages lists the test stages, and .ci/run decides whether a change passes.
.PHONY: findings all quick image unit race fuzz conformance compatibility metrics configuration crash crash-ext4 backlog starts ha bench dist lint vulncheck
FUZZTIME ?= 10m

DOCKER ?= docker

all:
	sh bin/test

# The short tests of all product packages. Needs only Go.
quick:
	sh bin/test short

# Repeats the new and changed tests with the race detector. STRESSFLAGS="-base COMMIT -rounds 50 -time 10m" has the settings.
.PHONY: stress released
stress:
	sh .ci/stress $(STRESSFLAGS)

# Runs the last release's black-box tests against today's binaries. PARTS="suite quickstart" selects packages.
released:
	sh .ci/released $(PARTS)

# Builds the container image rocketd; DOCKER=podman also works. The health check needs Docker's image format.
image:
	BUILDAH_FORMAT=docker $(DOCKER) build --tag rocketd --tag "rocketd:$$(sed -n 's/^appVersion: //p' packaging/helm/rocketd/Chart.yaml)" \
		--build-arg ROCKETD_COMMIT="$$(git describe --always --dirty --abbrev=12 --exclude='*' 2>/dev/null)" .

unit race crash conformance lint:
	sh bin/test $@

# Tests a failed fsync, a stop or kill, and a power loss on dedicated ext4, XFS and btrfs file systems, and a power loss
# under load with no keys and with each sample in conf/. Needs root.
crash-ext4:
	go -C conformance test -count=1 -v ./disks
	go -C conformance test -count=1 -v -run '^TestSamplesLosePower$$' ./cuts

# Generates docs/internals/testing/conformance.md from a run of the group java.
compatibility:
	COMPATIBILITY=write sh bin/test java

# Runs every scenario with twelve clients, and the failing cells against Apache RocketMQ. A complete run writes the matrix in
# docs/migrate/compatibility.md. CLIENTS='java49|grpc-.*' and SCENARIOS='bodies|elect' select cells, and ARGS adds flags.
.PHONY: clients
clients:
	mkdir -p build
	go -C conformance test -count=1 -v -timeout 45m -run '^TestMatrix$$' ./clients -clients.matrix \
		-clients.only '$(CLIENTS)' -clients.scenarios '$(SCENARIOS)' -clients.report '$(CURDIR)/build/clients.md' $(ARGS)

# Generates the tables in docs/reference/metrics.md from the metrics that rocketd and Apache RocketMQ 5.5.1 export.
metrics:
	UPDATE_GOLDEN=1 go -C conformance test -count=1 ./metrics

# The table of docs/reference/ports.md. It needs root, for its network namespaces.
.PHONY: ports
ports:
	CI=1 UPDATE_GOLDEN=1 go -C conformance test -count=1 -run '^TestPorts$$' ./networks

# The tables of docs/reference/findings.md, from tools/doctor/rules.go.
findings:
	UPDATE_GOLDEN=1 go test -count=1 -run TestTheManualListsTheRules ./tools/doctor

# The model of lite topics with 100 seeds, on one Broker and on three that elect their master; and light queues
# replicated from and to Apache RocketMQ.
.PHONY: lite
lite:
	go test -count=1 -run '^TestLiteTopicsModel$$' ./broker -lite.seeds 100
	TARGET=binary,java go -C conformance test -count=1 -run '^TestLightQueuesAreReplicated$$' ./ha -light.java

# Moves the RocksDB stores of three Java releases to rocketd and back, and prints a table of what each server serves.
.PHONY: rocksdb
rocksdb:
	go -C conformance test -count=1 -v -timeout 45m -parallel 3 -run '^TestRocksDBStoresMoveInAndBack$$' ./interop -rocksdb.all

# Records which requests the Java servers reject for which users.
.PHONY: access-answers
access-answers:
	go -C conformance test -count=1 ./rights -run TestS9 -record

# Generates the tables in docs/reference/configuration.md from the tags and comments of the configuration fields.
configuration:
	UPDATE_GOLDEN=1 go test -count=1 -run '^TestConfigurationPage$$' ./internal/testing/tidy

# Scans the binaries for known vulnerabilities. Downloads the Go vulnerability database, unless VULNDB=file:///DIR names a copy.
vulncheck:
	go build -o build/ ./cmd/rocketd ./cmd/mqtools
	found=0; for program in rocketd mqtools; do \
		go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 $(if $(VULNDB),-db $(VULNDB)) -mode binary build/$$program || found=1; \
	done; exit $$found

fuzz:
	FUZZTIME=$(FUZZTIME) sh bin/test fuzz

bench:
	go test -run NONE -bench . -benchmem ./...

# Consumers join and leave while they drain a million messages. TARGET=java tests Apache RocketMQ.
# Then each kind of Java consumer changes its subscription in a rolling deployment.
backlog:
	go -C conformance test -count=1 -v -timeout 30m -run '^TestBacklog$$' ./suite -backlog 1000000
	go -C conformance test -count=1 -v -timeout 30m -run '^TestRollingSubscriptionChange$$' ./javaclient -rolling

# Rolls out and back consumers with different filters, with four clients and no Broker key, and prints the table of delays in
# docs/develop/filters.md. CLIENTS and SCENARIOS select cells.
.PHONY: rollouts
rollouts:
	go -C conformance test -count=1 -v -timeout 20m -run '^TestRolloutsSkipNothing$$' ./clients -clients.only '$(CLIENTS)' -clients.scenarios '$(SCENARIOS)'

# Two teams use the same names in their namespaces, with Spring, Go and Python. CLIENTS can also select grpc-java52 and grpc-node.
.PHONY: namespaces
namespaces:
	go -C conformance test -count=1 -v -run '^TestTeams|^TestASecondTeam' ./clients -clients.only '$(CLIENTS)'

# Runs the cluster simulator with fresh seeds on all cores (docs/internals/testing/simulation.md). SIMFLAGS adds flags.
SIMTIME ?= 5m
.PHONY: sim
sim:
	sh internal/testing/sim/run -time $(SIMTIME) $(SIMFLAGS)

# Tests every master-slave combination of rocketd and Java once, and real disks and Java's controller with 100 faults. Needs root.
ha:
	go -C conformance test -count=1 -v -timeout 20m ./manual -run 'TestMigrationOf' -manual.failover
	TARGET=binary,java go -C conformance test -count=1 -v -timeout 30m ./ha
	TARGET=binary,java go -C conformance test -count=1 -v -timeout 30m ./controllermode -controllermode.full
	TARGET=binary,java go -C conformance test -count=1 -v -timeout 45m ./cuts -cuts.rounds 100 -cuts.back -cuts.seed 0
	go test -count=1 ./broker -run 'OutliveTheirMaster|Failover|Partitioned|AnotherMasterTakes|Resigns|SlaveForwards|LosesItsStore' -member.controller
	TARGET=binary,java go -C conformance test -count=1 -v -timeout 90m ./cuts -run 'Elect|Failover|TestAGroup' -cuts.mode controller -cuts.rounds 100 -cuts.seed 0
	TARGET=binary,java go -C conformance test -count=1 -v -timeout 90m ./cuts -run 'Elect|Failover|TestAGroup' -cuts.mode java-controller -cuts.rounds 100 -cuts.seed 0
	TARGET=binary go -C conformance test -count=1 -v -timeout 45m ./cuts -run '^TestThreeBrokersElect|Failover$$|^TestAGroup' -cuts.mode dledger -cuts.rounds 100 -cuts.seed 0

# Java Brokers fail over under rocketd's controllers, which also lose their state.
.PHONY: controller
controller:
	go -C conformance test -count=1 -v -timeout 15m ./controller -controller.brokers

# Tests cross-cluster replication: 200 simulations, offsets in 100 meshes and many kills. Needs root.
.PHONY: route bench-route
route:
	sh internal/testing/sim/run -n 200 -workloads route
	go test -count=1 -timeout 30m -run '^TestModelOfOffsets$$' ./tools/replicator -route.seeds 100
	go -C conformance test -count=1 -v -timeout 30m -run '^TestKills$$' ./route -route.rounds 50

# Measures the throughput and lag of cross-cluster replication.
bench-route:
	go -C conformance test -run NONE -bench . -benchtime 1x ./route

# Flips 1,000 bits in the files of three replicas, and 200 in those of a single Broker.
.PHONY: damage
damage:
	go -C conformance test -count=1 -v -timeout 30m ./damage -damage.group 1000 -damage.single 200

# Tests deduplication with a million sends of reused message objects, and many kills under load.
.PHONY: once
once:
	go -C conformance test -count=1 -v -timeout 30m ./once -once.sends 1000000 -once.rounds 20

# Starts the first consumer of a group and the first producer of a topic together, a thousand times.
starts:
	go -C conformance test -count=1 -v -timeout 30m -run '^TestNewGroupGetsFirstMessages$$' ./suite -starts 1000

# Runs a benchmark; some update their table in docs/. `go -C conformance run ./bench` lists them.
# ARGS adds flags to any benchmark, and each variable in BENCHVARS to its own.
BENCHVARS = send:SENDRATIO vs-java:VERSUS grpc:VERSUS tls:VERSUS access:VERSUS nats:NATSBENCH neighbour:NEIGHBOUR store:STOREBENCH \
	start:STARTBENCH sql:SQLBENCH lite:LITEBENCH topics:TOPICBENCH curves:CURVES mixed:MIXED ha:HABENCH failover:FAILOVERBENCH
bench-%:
	go -C conformance run ./bench $* $($(patsubst $*:%,%,$(filter $*:%,$(BENCHVARS)))) $(ARGS)

# Installs the Helm chart on a one-node cluster in private namespaces, and upgrades and scales it under traffic. Needs root.
.PHONY: kubernetes
kubernetes:
	go -C conformance run ./bench failover -part kubernetes $(FAILOVERBENCH)

# Builds the release archives and packages in build/dist. PLATFORMS="linux/amd64 linux/arm64" selects platforms.
dist:
	sh packaging/packages $(PLATFORMS)

.PHONY: screenshots
screenshots:
	SCREENSHOTS="$(CURDIR)/docs/operate/console" go -C conformance test -count=1 ./console -run 'Incident|EveryPage|Chinese|FirstSteps|TrafficPicture'
