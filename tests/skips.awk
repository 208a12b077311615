# Rewrites the output of `cargo test -- --show-output`, so that a test that printed `skipped: REASON` counts as ignored
# and is named in a line `skipped: REASON (TEST)`. Other output of tests that passed is dropped.
# Fails if fewer than `least` tests were run.
/^successes:$/ { in_successes = 1; next }
/^failures:$/ { in_successes = 0 }
/^test result: / {
    run += $4 + $6
    $4 -= skipped
    $8 += skipped
    in_successes = skipped = 0
}
in_successes && /^---- .* stdout ----$/ { test = $2; is_counted = 0 }
in_successes && /^skipped: / && !is_counted {
    print $0 " (" test ")"
    is_counted = 1
    skipped++
}
!in_successes { print; fflush() }
END {
    if (run < least) {
        print "only " run + 0 " tests were found, and there should be at least " least
        exit 1
    }
}
