# .ci/run power: power cuts on a real kernel. docs/internals/testing.md describes them, and the
# settings POWER_SEED, POWER_CUTS and ONLY.
#
# The host only builds ordinary files. All mounts and block devices are inside a QEMU guest.

guest_root=$work/guest # becomes the initramfs
guest_packages=        # the folder with the unpacked kernel and BusyBox

# In the order of loading. Some kernels have one of them built in, or do not need it.
guest_modules=(brd dm-mod dm-bufio dm-snapshot dm-flakey dm-log-writes crc32c_generic libcrc32c xfs xor raid6_pq zstd_compress btrfs)

# The jobs of verify/power.
step_power() {
	local seed=${POWER_SEED:-$(draw_first_seed)} PATH=$PATH:/usr/sbin:/sbin
	echo "The seed is $seed."
	need_guest_packages
	need qemu-system-x86_64 --no-install-recommends qemu-system-x86
	need mkfs.ext4 e2fsprogs
	need mkfs.xfs xfsprogs
	need mkfs.btrfs btrfs-progs
	need xz xz-utils
	build_guest -seed="$seed" -only="${ONLY:-}" -cuts="${POWER_CUTS:-0}"
	run_guest | print_guest_output
}

# Installing these packages would change how the host boots, so need_guest_packages only unpacks them.
need_guest_packages() {
	local kernel package
	if may_install; then apt_update; fi
	kernel=$(apt-cache depends linux-image-cloud-amd64 | awk '$2 ~ /^linux-image-[0-9]/ { print $2 }') || true
	if [ -z "$kernel" ]; then
		echo "This step needs Debian on amd64, for its package linux-image-cloud-amd64." >&2
		echo "On such a system, run sudo apt-get update and try again." >&2
		exit 1
	fi
	guest_packages=$cache/$kernel
	[ ! -f "$guest_packages/unpacked" ] || return 0
	for package in "$kernel" busybox-static; do
		(cd "$work" && apt-get download -qq "$package")
		dpkg -x "$work/$package"_*.deb "$guest_packages"
	done
	touch "$guest_packages/unpacked"
}

# build_guest ARGUMENT... writes $work/initramfs, which runs verify/power with the arguments.
build_guest() {
	local module
	mkdir -p "$guest_root"/{bin,dev,images,mnt,modules,proc,tmp}
	printf '%s\0' "$@" >"$guest_root/arguments"
	cp verify/power/init "$guest_root"
	cp "$(find "$guest_packages" -type f -path '*/bin/busybox')" "$guest_root/bin"
	CGO_ENABLED=0 go -C verify build -ldflags=-s -o "$bin/" ./power ./power/pack
	cp "$bin/power" "$guest_root"
	for module in "${guest_modules[@]}"; do add_guest_module "$module"; done
	add_guest_image ext4 -m 0 -N 8192 -J size=16
	add_guest_image xfs
	add_guest_image btrfs
	(cd "$guest_root" && find . | bin/busybox cpio -o -H newc) >"$work/initramfs"
}

# add_guest_module NAME
add_guest_module() {
	local file
	file=$(find "$guest_packages" -name "$1.ko*")
	[ -n "$file" ] || return 0
	xz -dcf "$file" >"$guest_root/modules/$1.ko" # also copies a file that is not compressed
	echo "$1" >>"$guest_root/modules/order"
}

# add_guest_image TYPE OPTION... makes an empty file system in a sparse file of the size of the guest's disks.
add_guest_image() {
	truncate -s 12G "$work/image"
	"mkfs.$1" -q "${@:2}" "$work/image" >/dev/null
	"$bin/pack" <"$work/image" >"$guest_root/images/$1"
	rm "$work/image"
}

# The guest has no network and no disk of the host. Its clock counts instructions and skips sleeps,
# so a busy host causes no timeout. For the same reason, the limit for a kernel that hangs is CPU time.
run_guest() (
	ulimit -t $((4 * 3600))
	exec qemu-system-x86_64 -accel tcg -cpu Nehalem -smp 1 -m 1024 -icount shift=3,sleep=off \
		-nodefaults -nic none -display none -serial stdio -no-reboot \
		-kernel "$guest_packages"/boot/vmlinuz-* -initrd "$work/initramfs" \
		-append 'parley_power=guest console=ttyS0 loglevel=1 panic=-1 mitigations=off init_on_alloc=0 cryptomgr.notests' </dev/null
)

# print_guest_output adds the time to each line. It fails unless the guest prints PASS, because QEMU
# also ends with success after a panic of the kernel.
print_guest_output() {
	local line status=1
	while IFS=$'\r' read -r line; do
		printf '%5d s  %s\n' "$SECONDS" "$line"
		if [ "$line" = PASS ]; then status=0; fi
	done
	return $status
}
