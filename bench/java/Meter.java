import java.util.concurrent.atomic.AtomicLongArray;

/** A latency histogram with 1/64 precision. It stores microseconds and reports milliseconds. */
final class Meter {
    private static final int SUB = 64;
    private final AtomicLongArray buckets = new AtomicLongArray(SUB * 40);

    void record(long nanos) {
        long micros = Math.max(0, nanos / 1_000);
        int shift = Math.max(0, 64 - Long.numberOfLeadingZeros(micros) - 7);
        buckets.incrementAndGet(Math.min(buckets.length() - 1, shift * SUB + (int) (micros >> shift)));
    }

    long count() {
        long sum = 0;
        for (int i = 0; i < buckets.length(); i++) sum += buckets.get(i);
        return sum;
    }

    /** The upper bound of the bucket that contains the quantile. */
    double at(double share) {
        long wanted = Math.max(1, (long) Math.ceil(count() * share));
        long sum = 0;
        for (int i = 0; i < buckets.length(); i++) {
            sum += buckets.get(i);
            if (sum >= wanted) return upper(i) / 1e3;
        }
        return 0;
    }

    private static double upper(int index) {
        // Values below 128 have one bucket each; every higher power of two has 64 buckets.
        if (index < 2 * SUB) return index;
        int shift = index / SUB - 1;
        long mantissa = index - (long) shift * SUB;
        return (double) ((mantissa + 1) << shift);
    }
}
