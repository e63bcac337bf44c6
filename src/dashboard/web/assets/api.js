// The server's data (see dashboard.rs) and how it is fetched.

/**
 * @typedef {object} Overview
 * @property {string} assets
 * @property {boolean} isolated
 * @property {boolean} simulated
 * @property {boolean} lists_jobs
 * @property {boolean} shows_users
 * @property {string | null} filter_error
 * @property {string | null} gpu_filter_error
 * @property {string} gpu_hosts A host list that selects the GPUs of the matching hosts.
 * @property {string | null} gpu_notice
 * @property {{name: string, rows: (string | null)[][]}[]} rooms
 * @property {Host[]} hosts
 */

/**
 * @typedef {object} Host
 * @property {string} name
 * @property {"up" | "down" | "drained" | "collector"} status
 * @property {"fresh" | "late" | "suspect" | "left" | "dead"} state
 * @property {string} availability The word on its tile.
 * @property {boolean} matches
 * @property {boolean} is_named Whether the filter matches its name and labels alone.
 * @property {number | null} rank Null if the host is not eligible.
 * @property {number} age_seconds
 * @property {number | null} load
 * @property {number | null} cores
 * @property {number | null} memory_free
 * @property {number} core_hundredths_unclaimed Neither in use, reserved nor set aside.
 * @property {number} memory_unclaimed
 * @property {number | null} memory_total
 * @property {number | null} disk_used_percent
 * @property {number | null} users
 * @property {boolean} console Whether a user is logged in at the console, even if that session is locked.
 * @property {boolean} console_locked
 * @property {"warning" | "failing" | null} severity
 * @property {boolean} needs_attention
 * @property {string | null} note
 * @property {Record<string, string>} labels
 * @property {Gpu[]} gpus
 */

/**
 * @typedef {object} Gpu
 * @property {string} host
 * @property {number} index
 * @property {string} vendor
 * @property {string} model
 * @property {number | null} memory_total_bytes
 * @property {number | null} memory_used_bytes
 * @property {number | null} utilization_percent
 * @property {number | null} temperature_celsius
 * @property {string} state
 * @property {boolean} set_aside
 * @property {number | null} share_left_bytes Null unless the GPU is shared.
 * @property {boolean} has_room Whether it is shared, and would take a further share now.
 * @property {number | null} state_seconds
 * @property {string[]} user_names
 * @property {number | null} host_waiting
 * @property {boolean} matches
 * @property {string | null} note
 */

/**
 * The keys of `peermon jobs --json` that the jobs view uses.
 * @typedef {object} Job
 * @property {string} id
 * @property {string | null} name
 * @property {string | null} user
 * @property {"running" | "waiting"} state
 * @property {string[]} hosts
 * @property {number} host_count
 * @property {number} gpus
 * @property {number | null} gpu_share_bytes
 * @property {number} cpus
 * @property {number} memory_bytes
 * @property {number} age_seconds
 * @property {number | null} time_limit_seconds
 * @property {number | null} gpu_idle_seconds
 * @property {string | null} reason
 */

/**
 * @typedef {object} UserTotals
 * @property {string | null} user Null for all users whose names are hidden.
 * @property {number} running
 * @property {number} waiting
 * @property {number} gpus Whole GPUs.
 * @property {number} gpu_share_bytes
 * @property {number} cpus
 * @property {number} memory_bytes
 * @property {number} gpus_waiting
 */

/**
 * @typedef {object} Jobs
 * @property {Job[]} jobs
 * @property {boolean[]} matches For each job, whether the filter matches it.
 * @property {string | null} filter_error
 * @property {UserTotals[]} users The totals of the matching jobs.
 * @property {string[]} notices
 */

/**
 * The fields of `peermon query --json` that the host page uses.
 * @typedef {object} Fields
 * @property {string} name
 * @property {string[]} addresses
 * @property {string} version
 * @property {number | null} uptime_seconds
 * @property {number | null} physical_cores
 * @property {number | null} pressure_cpu_percent
 * @property {number | null} pressure_memory_percent
 * @property {number | null} pressure_io_percent
 * @property {number | null} swap_used_bytes
 * @property {number | null} tmp_free_bytes
 * @property {Record<string, number | null> | null} free
 * @property {Record<string, string | null> | null} facts_text
 * @property {string} facts_error
 * @property {string[]} [user_names]
 * @property {boolean} drained
 * @property {string} drain_reason
 * @property {string} drained_by
 * @property {number | null} drained_seconds
 * @property {number | null} drained_until
 * @property {string} check
 * @property {string | null} gpu_trouble
 * @property {boolean | null} reboot_required
 * @property {boolean | null} throttled
 * @property {number | null} load1
 * @property {number | null} memory_available_bytes
 * @property {number | null} cpu_used_percent
 * @property {number | null} io_waiting_percent
 * @property {number | null} disk_read_bytes
 * @property {number | null} disk_write_bytes
 * @property {number | null} net_receive_bytes
 * @property {number | null} net_send_bytes
 * @property {number | null} other_cpus
 * @property {number | null} other_memory_bytes
 * @property {number | null} [users]
 * @property {Consumer[] | null} consumers
 * @property {boolean | null} processes_hidden
 */

/** @typedef {{user: string | null, program: string | null, cpus: number, memory_bytes: number}} Consumer */

/** @typedef {{figure: string, mean: (number | null)[], max: (number | null)[]}} Series */
/** @typedef {{step_seconds: number, ended_seconds: number, figures: Series[]}} Span */
/** @typedef {{ago_seconds: number, name: string, what: string, reason: string}} HostEvent */
/** @typedef {{since_seconds: number, hosts: {recent: Span, day: Span}[], events: HostEvent[]}} History */
/** @typedef {{since_seconds: number, events: HostEvent[], total: number, filter_error: string | null}} EventLog */
/** @typedef {{ago_seconds: number, problems: string, fields: Fields | null}} Death */
/**
 * @typedef {object} Details
 * @property {Fields | null} fields
 * @property {Death | null} death Its last death within four days, unless `fields` are those with which it died.
 * @property {boolean} lists_jobs
 * @property {History | null} history
 * @property {boolean} has_history Whether any period has some.
 * @property {Consumer[] | null} own_consumers The viewer's processes, on a host that hides those of other users.
 * @property {string | null} consumers_error
 */
/** @typedef {{name: string, from_seconds: number, until_seconds: number}} Gap */
/** @typedef {{lab: Span, unobserved?: Gap[] | null}} Usage */
/** @typedef {Record<string, (number | null)[]>} Trends */

const TIMEOUT_MS = 8000;

/**
 * The latest reply from one URL below `data/`.
 * @template T
 */
export class Resource {
  /** @type {T | undefined} */
  value;
  /** The query string to which `value` belongs. */
  query = "";
  /** When `value` arrived, in Unix milliseconds. */
  time = 0;
  /** Why the last request failed, or an empty string. */
  error = "";
  /** @type {{query: string} | null} */
  #pending = null;

  /**
   * @param {string} name
   * @param {number} lifetime Milliseconds for which a reply is reused.
   * @param {() => void} onChange
   */
  constructor(name, lifetime, onChange) {
    this.name = name;
    this.lifetime = lifetime;
    this.onChange = onChange;
  }

  /** Fetches a new value if one is due. A failure keeps the old value. */
  async refresh(query = "") {
    const isCurrent = query === this.query && Math.abs(Date.now() - this.time) < this.lifetime;
    if (this.#pending ? this.#pending.query === query : isCurrent) return;
    const request = (this.#pending = { query });
    let update;
    try {
      const response = await fetch(`data/${this.name}?${query}`, {
        cache: "no-store",
        signal: AbortSignal.timeout(TIMEOUT_MS),
      });
      if (response.ok) {
        update = { value: await response.json(), query, time: Date.now(), error: "" };
      } else {
        // A proxy's error page is HTML.
        const isText = response.headers.get("Content-Type")?.startsWith("text/plain");
        update = { error: isText ? (await response.text()).trim() : `HTTP status ${response.status}` };
      }
    } catch {
      update = { error: "cannot reach the server" };
    }
    if (this.#pending !== request) return;
    this.#pending = null;
    Object.assign(this, update);
    this.onChange();
  }
}
