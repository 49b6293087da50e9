# SPDX-License-Identifier: Apache-2.0
# Sourced by .ci/install and bin/test: the versions and directories of the programs that Debian does not have.
helm_version=4.2.0
helm_dir=$HOME/.cache/rocketd/tools/helm-$helm_version
weed_version=4.18
weed_dir=$HOME/.cache/rocketd/tools/seaweedfs-$weed_version
PATH=$helm_dir/bin:$weed_dir/bin:$PATH
