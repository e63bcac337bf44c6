//! The labs, and a physical model of their machines that uses nothing from peermon.

/// What a core's second thread adds to its capacity.
const SECOND_THREAD_GAIN: f64 = 0.25;

const SWAPPING_SLOWDOWN: f64 = 4.0;

/// The memory of one student's session, or of one rank.
pub const TASK_MIB: u32 = 300;

#[derive(Clone, Copy, Debug)]
pub struct Machine {
    pub cores: u32,
    pub threads: u32,
    pub mhz: u32,
    pub free_mib: u32,
    /// Tasks of others that compute throughout.
    pub busy: u32,
    /// Users who are logged in and never compute.
    pub idle_users: u32,
    pub has_console_user: bool,
    pub counts_users: bool,
    /// If not, the host counts none of the class, as with an sshd that does not use PAM.
    pub records_sessions: bool,
    /// Its sshd answers probes, but lets nobody in.
    pub refuses_logins: bool,
}

pub const DESKTOP: Machine = Machine {
    cores: 4,
    threads: 8,
    mhz: 4_000,
    free_mib: 14_000,
    busy: 0,
    idle_users: 0,
    has_console_user: false,
    counts_users: true,
    records_sessions: true,
    refuses_logins: false,
};
const NEWER: Machine = Machine { cores: 8, threads: 16, mhz: 4_900, free_mib: 30_000, ..DESKTOP };
const SERVER: Machine = Machine { cores: 32, threads: 64, mhz: 3_300, free_mib: 250_000, ..DESKTOP };
pub const EIGHT_CORES: Machine = Machine { cores: 8, ..DESKTOP };

impl Machine {
    /// The mean speed of `tasks` independent tasks, in GHz.
    pub fn task_speed(&self, tasks: u32) -> f64 {
        let running = tasks + self.busy;
        let second_threads = running.min(self.threads).saturating_sub(self.cores);
        let capacity = f64::from(self.cores) + f64::from(second_threads) * SECOND_THREAD_GAIN;
        self.core_speed(tasks) * (capacity / f64::from(running)).min(1.0)
    }

    /// The speed of the slowest of `ranks`, which is on the fullest core.
    pub fn slowest_rank_speed(&self, ranks: u32) -> f64 {
        let on_core = (ranks + self.busy).div_ceil(self.cores);
        let capacity = if on_core > 1 && self.threads > self.cores { 1.0 + SECOND_THREAD_GAIN } else { 1.0 };
        self.core_speed(ranks) * capacity / f64::from(on_core)
    }

    fn core_speed(&self, tasks: u32) -> f64 {
        let ghz = f64::from(self.mhz) / 1000.0;
        if tasks * TASK_MIB > self.free_mib { ghz / SWAPPING_SLOWDOWN } else { ghz }
    }
}

/// Groups of equal machines.
#[derive(Clone, Copy, Debug)]
pub struct Site {
    pub name: &'static str,
    pub groups: &'static [(usize, Machine)],
}

impl Site {
    pub fn machines(&self) -> Vec<Machine> {
        self.groups.iter().flat_map(|(count, machine)| vec![*machine; *count]).collect()
    }
}

pub const EQUAL: Site = Site { name: "equal", groups: &[(30, DESKTOP)] };

pub const PARTLY_BUSY: Site =
    Site { name: "partly busy", groups: &[(24, DESKTOP), (6, Machine { busy: 8, ..DESKTOP })] };

pub const MPI_COURSE: Site = Site {
    name: "MPI course",
    groups: &[
        (24, EIGHT_CORES),
        (8, Machine { busy: 5, ..EIGHT_CORES }),
        (8, Machine { has_console_user: true, ..EIGHT_CORES }),
    ],
};

const fn desktop_in_use(busy: u32, idle_users: u32) -> Machine {
    Machine { busy, idle_users, ..DESKTOP }
}

/// Six hosts are at the limit of a stray load.
pub const HALF_BUSY: Site = Site { name: "half busy", groups: &[(24, DESKTOP), (6, desktop_in_use(4, 0))] };

pub const LARGE: Site = Site {
    name: "300 hosts",
    groups: &[(180, DESKTOP), (60, desktop_in_use(0, 2)), (40, desktop_in_use(2, 1)), (20, desktop_in_use(8, 1))],
};

/// A teaching lab during term. It is harder than the others, so its rows have their own limits.
pub const STRAY_LOADS: Site = Site {
    name: "stray loads",
    groups: &[
        (3, desktop_in_use(0, 1)),
        (4, desktop_in_use(0, 3)),
        (3, desktop_in_use(0, 6)),
        (1, desktop_in_use(0, 18)),
        (4, desktop_in_use(1, 2)),
        (3, desktop_in_use(1, 5)),
        (1, desktop_in_use(1, 12)),
        (4, desktop_in_use(2, 3)),
        (2, desktop_in_use(2, 8)),
        (3, desktop_in_use(3, 2)),
        (2, desktop_in_use(3, 6)),
    ],
};

pub fn all_sites() -> impl Iterator<Item = Site> {
    SITES.into_iter().chain([STRAY_LOADS])
}

pub const SITES: [Site; 17] = [
    EQUAL,
    PARTLY_BUSY,
    Site { name: "a few newer", groups: &[(27, DESKTOP), (3, NEWER)] },
    Site { name: "servers and desktops", groups: &[(24, DESKTOP), (4, SERVER)] },
    Site { name: "console users", groups: &[(20, DESKTOP), (10, Machine { has_console_user: true, ..DESKTOP })] },
    Site { name: "no memory", groups: &[(24, DESKTOP), (6, Machine { free_mib: 500, ..DESKTOP })] },
    Site {
        name: "forgotten sessions",
        groups: &[(12, DESKTOP), (6, Machine { busy: 6, ..DESKTOP }), (3, Machine { idle_users: 40, ..SERVER })],
    },
    MPI_COURSE,
    Site {
        name: "small, forgotten",
        groups: &[(8, DESKTOP), (3, Machine { idle_users: 60, cores: 16, threads: 32, mhz: 4_000, ..SERVER })],
    },
    Site {
        name: "after another class",
        groups: &[(2, DESKTOP), (16, Machine { idle_users: 1, ..DESKTOP }), (12, Machine { idle_users: 3, ..DESKTOP })],
    },
    Site { name: "some count no users", groups: &[(24, DESKTOP), (6, Machine { counts_users: false, ..DESKTOP })] },
    Site { name: "mostly slow servers", groups: &[(6, NEWER), (10, Machine { mhz: 2_600, ..SERVER })] },
    Site {
        name: "three generations",
        groups: &[
            (4, NEWER),
            (14, DESKTOP),
            (12, Machine { cores: 2, threads: 2, mhz: 2_600, free_mib: 3_500, ..DESKTOP }),
        ],
    },
    Site {
        name: "small virtual hosts",
        groups: &[(30, Machine { cores: 2, threads: 2, free_mib: 3_500, ..DESKTOP }), (1, EIGHT_CORES)],
    },
    Site { name: "too small", groups: &[(8, DESKTOP), (1, Machine { mhz: 4_900, ..DESKTOP })] },
    Site { name: "one much faster", groups: &[(20, Machine { mhz: 3_200, ..DESKTOP }), (1, NEWER)] },
    Site { name: "too small, unequal", groups: &[(7, DESKTOP), (2, NEWER)] },
];
