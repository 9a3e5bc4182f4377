// A Node.js addon that has no exports. Loading it starts callgrind's counting, and loading it again writes the counts.
#include <valgrind/callgrind.h>

void *napi_register_module_v1(void *env, void *exports) {
  static int isCounting;
  if (isCounting) {
    CALLGRIND_DUMP_STATS;
  } else {
    CALLGRIND_START_INSTRUMENTATION;
  }
  isCounting = 1;
  return exports;
}
