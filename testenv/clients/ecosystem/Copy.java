import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

/** Copies "source" to "copy" exactly once, and exits after a fatal error. Arguments: the brokers, a state directory. */
public class Copy {
    public static void main(String[] args) {
        Properties config = new Properties();
        config.put("application.id", "copy");
        config.put("bootstrap.servers", args[0]);
        config.put("state.dir", args[1]);
        config.put("group.instance.id", "only");
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("commit.interval.ms", "2000");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream("source").to("copy");
        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        streams.setStateListener((state, previous) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        streams.start();
    }
}
