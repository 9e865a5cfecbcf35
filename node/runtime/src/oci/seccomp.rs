//! The default seccomp profile (`RuntimeDefault`): allows the system calls of ordinary programs.
//! Calls that reach beyond the container need a capability.

use serde_json::{Value, json};

/// Returned by denied system calls.
const EPERM: u32 = 1;
/// Returned by `clone3`, so that programs fall back to `clone`, whose flags a filter can check.
const ENOSYS: u32 = 38;
/// Mask of the `clone` flags that create namespaces.
const CLONE_NAMESPACE_FLAGS: u64 = 0x7e02_0000;
/// Address family of the kernel's cryptography, a frequent source of privilege escalations.
const AF_ALG: u64 = 38;
/// Number of the kernel's address families.
const AF_MAX: u64 = 46;
/// Address family of virtual machine sockets, which are not isolated by network namespaces.
const AF_VSOCK: u64 = 40;
/// Allowed arguments of `personality`; the last one only queries the current value.
const PERSONALITIES: [u64; 5] = [0x0, 0x8, 0x2_0000, 0x2_0008, 0xffff_ffff];

/// System calls that only 32-bit ARM has.
const ALLOWED_ON_ARM: &str =
    "arm_fadvise64_64 arm_sync_file_range breakpoint cacheflush set_tls sync_file_range2";

/// System calls allowed in every container.
const ALLOWED: &str = "
    accept accept4 access adjtimex alarm arch_prctl bind brk cachestat capget capset chdir chmod
    chown chown32 clock_adjtime clock_adjtime64 clock_getres clock_getres_time64 clock_gettime
    clock_gettime64 clock_nanosleep clock_nanosleep_time64 close close_range connect
    copy_file_range creat dup dup2 dup3 epoll_create epoll_create1 epoll_ctl epoll_ctl_old
    epoll_pwait epoll_pwait2 epoll_wait epoll_wait_old eventfd eventfd2 execve execveat exit
    exit_group faccessat faccessat2 fadvise64 fadvise64_64 fallocate fanotify_mark fchdir fchmod
    fchmodat fchmodat2 fchown fchown32 fchownat fcntl fcntl64 fdatasync fgetxattr flistxattr flock
    fork fremovexattr fsetxattr fstat fstat64 fstatat64 fstatfs fstatfs64 fsync ftruncate
    ftruncate64 futex futex_requeue futex_time64 futex_wait futex_waitv futex_wake futimesat
    get_robust_list get_thread_area getcpu getcwd getdents getdents64 getegid getegid32 geteuid
    geteuid32 getgid getgid32 getgroups getgroups32 getitimer getpeername getpgid getpgrp getpid
    getppid getpriority getrandom getresgid getresgid32 getresuid getresuid32 getrlimit getrusage
    getsid getsockname getsockopt gettid gettimeofday getuid getuid32 getxattr getxattrat
    inotify_add_watch inotify_init inotify_init1 inotify_rm_watch io_cancel io_destroy io_getevents
    io_pgetevents io_pgetevents_time64 io_setup io_submit ioctl ioprio_get ioprio_set ipc kill
    landlock_add_rule landlock_create_ruleset landlock_restrict_self lchown lchown32 lgetxattr link
    linkat listen listmount listxattr listxattrat llistxattr _llseek lremovexattr lseek lsetxattr
    lstat lstat64 madvise map_shadow_stack membarrier memfd_create memfd_secret mincore mkdir
    mkdirat mknod mknodat mlock mlock2 mlockall mmap mmap2 modify_ldt mprotect mq_getsetattr
    mq_notify mq_open mq_timedreceive mq_timedreceive_time64 mq_timedsend mq_timedsend_time64
    mq_unlink mremap mseal msgctl msgget msgrcv msgsnd msync munlock munlockall munmap
    name_to_handle_at nanosleep newfstatat _newselect open openat openat2 pause pidfd_open
    pidfd_send_signal pipe pipe2 pkey_alloc pkey_free pkey_mprotect poll ppoll ppoll_time64 prctl
    pread64 preadv preadv2 prlimit64 process_mrelease process_vm_readv process_vm_writev pselect6
    pselect6_time64 ptrace pwrite64 pwritev pwritev2 read readahead readlink readlinkat readv recv
    recvfrom recvmmsg recvmmsg_time64 recvmsg remap_file_pages removexattr removexattrat rename
    renameat renameat2 restart_syscall rmdir rseq rt_sigaction rt_sigpending rt_sigprocmask
    rt_sigqueueinfo rt_sigreturn rt_sigsuspend rt_sigtimedwait rt_sigtimedwait_time64
    rt_tgsigqueueinfo sched_get_priority_max sched_get_priority_min sched_getaffinity
    sched_getattr sched_getparam sched_getscheduler sched_rr_get_interval
    sched_rr_get_interval_time64 sched_setaffinity sched_setattr sched_setparam sched_setscheduler
    sched_yield seccomp select semctl semget semop semtimedop semtimedop_time64 send sendfile
    sendfile64 sendmmsg sendmsg sendto set_robust_list set_thread_area set_tid_address setfsgid
    setfsgid32 setfsuid setfsuid32 setgid setgid32 setgroups setgroups32 setitimer setpgid
    setpriority setregid setregid32 setresgid setresgid32 setresuid setresuid32 setreuid setreuid32
    setrlimit setsid setsockopt setuid setuid32 setxattr setxattrat shmat shmctl shmdt shmget
    shutdown sigaltstack signalfd signalfd4 sigprocmask sigreturn socketcall socketpair splice stat
    stat64 statfs statfs64 statmount statx symlink symlinkat sync sync_file_range syncfs sysinfo
    tee tgkill time timer_create timer_delete timer_getoverrun timer_gettime timer_gettime64
    timer_settime timer_settime64 timerfd_create timerfd_gettime timerfd_gettime64 timerfd_settime
    timerfd_settime64 times tkill truncate truncate64 ugetrlimit umask uname unlink unlinkat
    uretprobe utime utimensat utimensat_time64 utimes vfork vmsplice wait4 waitid waitpid write
    writev";

/// Additional system calls by capability.
const ALLOWED_WITH_CAPABILITY: &[(&str, &str)] = &[
    ("BPF", "bpf"),
    ("DAC_READ_SEARCH", "open_by_handle_at"),
    ("PERFMON", "perf_event_open"),
    (
        "SYS_ADMIN",
        "bpf clone clone3 fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie mount
         mount_setattr move_mount open_tree perf_event_open quotactl quotactl_fd setdomainname
         sethostname setns syslog umount umount2 unshare",
    ),
    ("SYS_BOOT", "reboot"),
    ("SYS_CHROOT", "chroot"),
    ("SYS_MODULE", "delete_module finit_module init_module"),
    ("SYS_NICE", "get_mempolicy mbind set_mempolicy set_mempolicy_home_node"),
    ("SYS_PACCT", "acct"),
    ("SYS_PTRACE", "kcmp pidfd_getfd process_madvise"),
    ("SYS_RAWIO", "ioperm iopl"),
    ("SYS_TIME", "clock_settime clock_settime64 settimeofday stime"),
    ("SYS_TTY_CONFIG", "vhangup"),
    ("SYSLOG", "syslog"),
];

/// The profile for a container with these capabilities (without `CAP_`), in the OCI format.
pub(super) fn default_profile(capabilities: &[String]) -> Value {
    let has = |name: &str| capabilities.iter().any(|own| own == name);
    let mut names: Vec<&str> = ALLOWED.split_whitespace().collect();
    for (capability, calls) in ALLOWED_WITH_CAPABILITY {
        if has(capability) {
            names.extend(calls.split_whitespace());
        }
    }
    if cfg!(target_arch = "aarch64") {
        names.extend(ALLOWED_ON_ARM.split_whitespace());
    }
    names.sort_unstable();
    names.dedup();
    let mut calls = vec![
        json!({"names": names, "action": "SCMP_ACT_ALLOW"}),
        allow_if("socket", AF_ALG, None, "SCMP_CMP_LT"),
    ];
    // One by one: a filter compares 64 bits, of which the kernel ignores the upper half.
    let families = (AF_ALG + 1..AF_MAX).filter(|family| *family != AF_VSOCK);
    calls.extend(families.map(|family| allow_if("socket", family, None, "SCMP_CMP_EQ")));
    calls.extend(PERSONALITIES.map(|value| allow_if("personality", value, None, "SCMP_CMP_EQ")));
    if !has("SYS_ADMIN") {
        calls.push(allow_if("clone", CLONE_NAMESPACE_FLAGS, Some(0), "SCMP_CMP_MASKED_EQ"));
        calls.push(json!({"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": ENOSYS}));
    }
    json!({
        "defaultAction": "SCMP_ACT_ERRNO",
        "defaultErrnoRet": EPERM,
        "architectures": architectures(),
        "syscalls": calls,
    })
}

/// Allows a system call if its first argument compares to `value`.
fn allow_if(name: &str, value: u64, masked: Option<u64>, operator: &str) -> Value {
    let mut argument = json!({"index": 0, "value": value, "op": operator});
    if let Some(expected) = masked {
        argument["valueTwo"] = json!(expected);
    }
    json!({"names": [name], "action": "SCMP_ACT_ALLOW", "args": [argument]})
}

/// Architectures whose system calls the kernel of this machine accepts.
fn architectures() -> &'static [&'static str] {
    match std::env::consts::ARCH {
        "x86_64" => &["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"],
        "aarch64" => &["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_capability_allows_its_system_calls_only() {
        let allowed = |capabilities: &[&str], call: &str| {
            let own: Vec<String> = capabilities.iter().map(|name| (*name).to_owned()).collect();
            let profile = default_profile(&own);
            let first = profile["syscalls"][0]["names"].as_array().unwrap();
            first.iter().any(|name| name == call)
        };
        assert!(allowed(&[], "read") && !allowed(&[], "mount") && !allowed(&[], "chroot"));
        assert!(allowed(&["SYS_CHROOT"], "chroot") && !allowed(&["SYS_CHROOT"], "unshare"));
        assert!(allowed(&["SYS_ADMIN"], "unshare") && allowed(&["SYS_ADMIN"], "clone"));
        assert!(!allowed(&["NET_ADMIN"], "clone"), "allowed only without namespace flags");
    }

    #[test]
    fn sockets_of_kernel_cryptography_and_virtual_machines_are_denied() {
        let profile = default_profile(&[]);
        let allowed = |family: u64| {
            let rules = profile["syscalls"].as_array().unwrap().iter();
            rules.filter(|rule| rule["names"][0] == "socket").any(|rule| {
                let value = rule["args"][0]["value"].as_u64().unwrap();
                match rule["args"][0]["op"].as_str().unwrap() {
                    "SCMP_CMP_LT" => family < value,
                    "SCMP_CMP_EQ" => family == value,
                    other => panic!("{other}"),
                }
            })
        };
        let denied: Vec<u64> = (0..AF_MAX).filter(|family| !allowed(*family)).collect();
        assert_eq!(denied, [AF_ALG, AF_VSOCK]);
        assert!(!allowed((1 << 32) + AF_ALG));
    }
}
