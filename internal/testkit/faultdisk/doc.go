// Package faultdisk simulates a disk with faults. After a crash, data that was not synced
// is lost in part: the end of a file, some sectors, or the end of a sector. So are names
// whose directory was not synced. A sync can fail and lose data, or do nothing and report
// success. The disk can be full, the creation of a file can fail, bits can flip, and open files
// can be deleted. A seed decides about everything.
//
// For each file, the disk has the contents that programs read, which correspond to the
// cache of the operating system, and the contents that were synced. Data that a failed sync has
// lost can be read until the cache is dropped.
package faultdisk
