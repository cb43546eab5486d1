/* jemalloc's settings. The variable MALLOC_CONF overrides them.
 *
 * By default, jemalloc spreads threads over several arenas, and each keeps its free pages for 10 s.
 * A node's tasks move between threads, so under overload those pages would take more memory than
 * the data does. A much shorter decay would cost CPU time for page faults.
 */
#define SETTINGS "narenas:1,dirty_decay_ms:3000"

/* jemalloc uses the second name where it does not replace the system's malloc. */
const char *malloc_conf = SETTINGS;
const char *_rjem_malloc_conf = SETTINGS;
