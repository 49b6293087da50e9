# SPDX-License-Identifier: Apache-2.0
# Appended to bin/common.sh in the image. It chooses the directories for the logs and the store.

# A user without an entry in /etc/passwd gets / or the working directory as HOME.
case ${HOME:-/} in / | "$PWD") export HOME=/home/rocketmq ;; esac

mounted() { grep -q " $1 " /proc/mounts; }

# Other images use /root or /opt as home, so existing deployments mount their volumes there. Link to such a volume if it is
# writable. Under the operator (BROKER_ID), always link to it, so that a permission error is reported.
for folder in logs store; do
	for place in /home/rocketmq /opt /root; do
		if mounted "$place/$folder" && ! mounted "$HOME/$folder" && { [ -w "$place/$folder" ] || [ -n "${BROKER_ID:-}" ]; }; then
			rmdir "$HOME/$folder" 2>/dev/null && ln -s "$place/$folder" "$HOME/$folder"
		fi
	done
done

# Without a mount of the user's, the data goes into the image's volume. rmdir fails for a mount point, a link and existing data.
if [ -w /var/lib/rocketd ] && mounted /var/lib/rocketd && ! mounted "$HOME" && ! mounted "${HOME%/*}"; then
	for folder in namesrv store; do
		rmdir "$HOME/$folder" 2>/dev/null && mkdir -p "/var/lib/rocketd/$folder" && ln -s "/var/lib/rocketd/$folder" "$HOME/$folder"
	done
	# The directories of the DLedger and controller samples, and a controller's defaults. The image does not have them.
	for folder in rmqstore DLedgerController jRaftController; do
		[ -e "$HOME/$folder" ] || { mkdir -p "/var/lib/rocketd/$folder" && ln -s "/var/lib/rocketd/$folder" "$HOME/$folder"; } 2>/dev/null || :
	done
fi
