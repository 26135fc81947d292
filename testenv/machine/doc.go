// Package machine runs Strandline in a QEMU guest, for what a process on the host cannot show: a service
// manager, a container engine, a kubelet and a power cut. Its tests skip unless make machine starts them.
//
// The guest is Debian 13 without a network device. An agent in it runs scripts and forwards TCP connections
// over a serial port, so the Kafka clients and their record of acknowledgements stay on the host. The guest
// uses KVM if /dev/kvm is writable, and is otherwise emulated.
//
// The first run builds the guest's disks from Debian's and conda-forge's packages, and keeps them in
// strandline-machine in the user's cache directory, where they take 2 GB. It installs nothing on the host.
// STRANDLINE_MACHINE_MIRROR selects another Debian mirror.
//
// A power cut loses the guest's page cache, but no write that has reached the virtual disk. It thus finds
// a missing fsync, but does not imitate a disk that reorders writes or tears a sector.
//
// To investigate a failure, pass -pause. The guest then keeps running, and the log shows how to run
// commands in it:
//
//	make machine TESTS=TestSystemd ARGS=-pause
package machine
